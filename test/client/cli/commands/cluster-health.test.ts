import { describe, expect, it } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { clusterDescribeCommand } from '../../../../client/cli/commands/cluster.ts';
import { clusterHealthCommand } from '../../../../client/cli/commands/cluster-health.ts';
import { clusterVotersCommand } from '../../../../client/cli/commands/cluster-voters.ts';
import { connect } from '../../../../client/connect.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runJson, runSimulated, runText } from '../../support/run-command.ts';

describe('highwater cluster health', () => {
  it('follows a cluster through a lost node, a lost quorum and recovery', async () => {
    await using cluster = await startCluster({ nodes: 3 });
    const brokers = cluster.brokers.slice(0, 1);
    await using client = await connect({ brokers });
    const health = (...args: string[]) => runText(brokers, clusterHealthCommand, ...args);
    const voters = () => runText(brokers, clusterVotersCommand);
    await client.admin.createTopic({ name: 'orders' });
    await client.admin.createTopic({ name: 'single', assignment: [[3]] });
    expect(await health('--wait')).toMatchObject({ code: 0, out: 'The cluster is healthy.\n' });

    await cluster.kill(3);
    await expect.poll(() => client.isFenced(3)).toBe(true);
    await expect.poll(async () => (await voters()).out).toMatch(/ up .* up .* down /s);
    await expect.poll(health).toMatchObject({ code: 5 });
    await client.admin.deleteTopic('single');
    const degraded = await health('--wait', '--wait-timeout', '1');
    expect(degraded.code).toBe(4);
    expect(degraded.out).toContain('1 partition is under-replicated.\n  Broker 3 is fenced.');

    await cluster.kill(2);
    for (const { code, out } of await Promise.all([
      health(),
      voters(),
      runText(brokers, clusterDescribeCommand),
    ])) {
      expect(code).toBe(3);
      expect(out).toContain('unknown');
      expect(out).not.toMatch(/healthy| active |true|Partitions +0/);
    }

    const waiting = health('--wait');
    await Promise.all([cluster.restart(2), cluster.restart(3)]);
    expect(await waiting).toMatchObject({ code: 0 });
  });

  it('reports unknown if no broker is reachable', async () => {
    const { code, out } = await runJson(['127.0.0.1:1'], clusterHealthCommand, '--timeout', '50');
    expect(JSON.parse(out)).toMatchObject({ status: 'unknown' });
    expect(code).toBe(3);
  });

  it('--watch prints an unchanged verdict once and runs until interrupted', async () => {
    const cluster = new FakeCluster();
    const stop = new AbortController();
    cluster.clientClock.after(20_000, () => stop.abort());
    const { code, out } = await runSimulated(cluster, clusterHealthCommand, '--watch', {
      signal: stop.signal,
    });
    await cluster.close();
    expect(out.match(/unknown/g)).toHaveLength(1);
    expect(code).toBe(130);
  });

  it.each(['--watch --wait', '--wait-timeout 5', '--wait --wait-timeout soon'])(
    'rejects %s',
    async (args) => {
      expect(
        await runText(['127.0.0.1:1'], clusterHealthCommand, ...args.split(' ')),
      ).toMatchObject({ code: 2 });
    },
  );
});
