import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Cluster, startCluster } from '../../../../broker/testing/cluster.ts';
import type { Command } from '../../../../client/cli/command.ts';
import {
  benchConsumeCommand,
  benchLatencyCommand,
  benchProduceCommand,
} from '../../../../client/cli/commands/bench.ts';
import { connect } from '../../../../client/connect.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runJson, runSimulated } from '../../support/run-command.ts';

let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  const config = { 'min.insync.replicas': '1' } as const;
  await client.admin.createTopic({ name: 'load', partitions: 2, replicationFactor: 1, config });
});
afterAll(() => cluster.close());

const run = (command: Command, ...words: readonly string[]) =>
  runJson(cluster.brokers, command, ...words);

describe('highwater bench', () => {
  test('consume counts the records that produce wrote', async () => {
    const written = await run(
      benchProduceCommand,
      'load',
      '--records',
      '2500',
      '--record-bytes',
      '100',
    );
    expect(written.code).toBe(0);
    expect(JSON.parse(written.out)).toMatchObject({ records: 2500 });
    const read = await run(benchConsumeCommand, 'load');
    expect(JSON.parse(read.out)).toMatchObject({ records: 2500 });
    const some = await run(benchConsumeCommand, 'load', '--records', '70');
    expect(JSON.parse(some.out)).toMatchObject({ records: 70 });
  });

  test('latency sends --rate times --seconds records', { tags: 'slow' }, async () => {
    const { code, out } = await run(benchLatencyCommand, 'load', '--rate', '500', '--seconds', '1');
    expect(code).toBe(0);
    expect(JSON.parse(out)).toMatchObject({ records: 500, failed: 0 });
  });

  test('produce fails with UNKNOWN_TOPIC instead of printing a result', {
    tags: 'slow',
  }, async () => {
    const { code, out, err } = await run(benchProduceCommand, 'nowhere', '--records', '10');
    expect(code).toBe(1);
    expect(out).toBe('');
    expect(err).toContain('UNKNOWN_TOPIC');
  });

  test('produce reports the first error when all in-flight sends fail', async () => {
    const { code, err } = await run(
      benchProduceCommand,
      'load',
      ...['--records', '8', '--batch', '1', '--record-bytes', '3000000'],
    );
    expect(code).toBe(1);
    expect(err).toContain('RECORD_TOO_LARGE');
  });

  test('produce rejects a --record-bytes above the batch size limit', async () => {
    const { code, err } = await run(benchProduceCommand, 'load', '--record-bytes', '99999999999');
    expect(err).toContain('--record-bytes "99999999999": expected an integer from 1 to 10485760');
    expect(code).toBe(2);
  });

  test.each([
    ['produce', benchProduceCommand, 'load --records 10'],
    ['latency', benchLatencyCommand, 'load'],
  ])('%s explains delayed writes and exits promptly on an interrupt', async (_, command, line) => {
    const fake = new FakeCluster();
    fake.elect(fake.createTopic('load'), 0, undefined);
    const stop = new AbortController();
    fake.clientClock.after(1_000, () => stop.abort());
    const begunMs = fake.clientClock.now();
    const { code, err } = await runSimulated(fake, command, line, { signal: stop.signal });
    expect(fake.clientClock.now() - begunMs).toBeLessThan(5_000);
    expect(err).toContain('write to load/0 is delayed: the partition has no leader');
    expect(code).toBe(130);
    await fake.close();
  });
});
