import { describe, expect, it } from 'vitest';
import { benchCommand } from '../../../tools/bench/bench-command.ts';
import { type Plan, parsePlan } from '../../../tools/bench/plan.ts';
import { parseArguments } from '../../../tools/lib/command-line/arguments.ts';
import type { CommandContext } from '../../../tools/lib/command-line/command.ts';

function plan(line: string, namedCluster?: string): Plan {
  const { values } = parseArguments(benchCommand, line.split(' ').filter(Boolean));
  const defaultOf = (name: string) => benchCommand.options.find((at) => at.name === name)?.default;
  return parsePlan(
    {
      option: (name) => values.get(name)?.[0] ?? defaultOf(name),
      has: (name) => values.has(name),
    } as CommandContext,
    namedCluster,
  );
}

describe('the plan of highwater bench', () => {
  it('measures every level on three networks by default, and cuts off the leader of each', () => {
    const { scenarios } = plan('');
    const cutOffs = scenarios.filter(({ fault }) => fault === 'cut-off');
    expect(scenarios).toHaveLength(27);
    expect(cutOffs.map(({ network, acks }) => `${network} ${acks}`)).toEqual(
      ['local', 'zones', 'remote-replica'].flatMap((network) =>
        ['leader', 'semi-sync', 'all'].map((acks) => `${network} ${acks}`),
      ),
    );
  });

  it('measures a cluster that the user names as it is', () => {
    const { scenarios } = plan('', '--brokers');
    expect(scenarios.map(({ network, fault }) => [network, fault])).toEqual(
      Array.from({ length: 6 }, () => [undefined, 'none']),
    );
  });

  it.each(['--network zones', '--fault cut-off'])('refuses %s on such a cluster', (line) => {
    expect(() => plan(line, '--brokers')).toThrow('only on a cluster that the command starts');
  });

  it('has a scenario for each combination of the lists, without repeats', () => {
    const { scenarios } = plan(
      '--workload keyed --acks all,all --record-bytes 100,1KiB --partitions 1,2',
    );
    expect(scenarios.map((at) => [at.recordBytes, at.partitions, at.isKeyed, at.flush])).toEqual([
      [100, 1, true, 'os'],
      [100, 2, true, 'os'],
      [1024, 1, true, 'os'],
      [1024, 2, true, 'os'],
    ]);
  });

  it('gives all codecs of a sweep the same compressible values', () => {
    const { scenarios } = plan('--compression none,gzip');
    expect(new Set(scenarios.map(({ content }) => content))).toEqual(new Set(['json']));
  });

  it('gives each generator a producer', () => {
    expect(plan('--generators 4').scenarios[0]?.producers).toBe(4);
  });

  it.each([
    ['--acks 2', '--acks "2": expected one of none, leader, semi-sync, all'],
    ['--acks none --kafka a:1', '--acks none cannot be used with --kafka'],
    ['--network moon', '--network "moon": expected one of local, zones'],
    ['--find-max', '--find-max and --p99 need each other'],
    ['--find-max --p99 20ms --rate 5', '--find-max cannot be used with --rate'],
    ['--workload bulk,', '--workload "": expected one of bulk, keyed'],
    ['--record-bytes 8', '--record-bytes "8": expected 16 to 1000000 bytes'],
    ['--partitions 0', '--partitions "0": expected an integer'],
    ['--rounds 1.5', '--rounds "1.5": expected an integer'],
    ['--max-disk 1KiB', 'expected an integer of at least 16777216'],
    ['--duration 1ms', '--duration "1ms": expected 200ms to 1h'],
    ['--fault kill-leader --duration 1s', 'expected 3000ms to 1h'],
    ['--fault kill-leader --replication-factor 2', 'at least 3'],
    ['--topic orders --partitions 3', '--topic cannot be used with --partitions'],
    ['--generators 3 --producers 2', '--generators 3 needs at least as many --producers'],
    ['--partitions 1,2,3,4,5,6 --producers 1,2,3,4,5,6 --flush ack,os', 'over 200 scenarios'],
  ])('refuses %s', (line, message) => {
    expect(() => plan(line)).toThrow(message);
  });
});
