import { describe, expect, test } from 'vitest';
import { connect } from '../../../../client/connect.ts';
import {
  clusterDescribeCommand,
  clusterFeaturesCommand,
} from '../../../../tools/cli/commands/cluster.ts';
import { clusterRemoveCommand } from '../../../../tools/cli/commands/cluster-remove.ts';
import { clusterVotersCommand } from '../../../../tools/cli/commands/cluster-voters.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { FakeCluster } from '../../../client/support/fake-cluster.ts';
import { runJson, runSimulated, runText } from '../../../client/support/run-command.ts';

describe('highwater cluster', () => {
  test('remove succeeds once the broker is unregistered, and rejects an unknown broker', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    await using client = await connect({ brokers: cluster.brokers });
    const config = { 'min.insync.replicas': '1' } as const;
    await client.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1, config });
    const removed = await runJson(cluster.brokers, clusterRemoveCommand, '2');
    expect(removed.err).toContain('still holds 1 replica');
    expect(removed).toMatchObject({ code: 0 });
    expect(JSON.parse(removed.out)).toEqual({ nodeId: 2, replicasLeft: 0 });
    const unknown = await runJson(cluster.brokers, clusterRemoveCommand, '2');
    expect(unknown).toMatchObject({ code: 1, out: '' });
    expect(unknown.err).toContain('UNKNOWN_BROKER');
  });

  test('describe suggests cluster spread when a broker has no replicas', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    await using client = await connect({ brokers: cluster.brokers });
    const runDescribe = async () => (await runText(cluster.brokers, clusterDescribeCommand)).out;
    expect(await runDescribe()).not.toContain('cluster spread');
    await client.admin.createTopic({ name: 'orders', assignment: [[1], [1]] });
    expect(await runDescribe()).toContain(
      '\nNode 2 has no replicas yet. Run "highwater cluster spread"',
    );
  });

  test('describe shows the round trips between nodes, as a table and as JSON', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    const { out } = await runText(cluster.brokers, clusterDescribeCommand);
    expect(out).toMatch(/\nROUND-TRIP +TO 1 +TO 2\nfrom 1 +- +[\d.]+ ms\nfrom 2 +[\d.]+ ms +-\n/);
    const json = await runJson(cluster.brokers, clusterDescribeCommand);
    expect(json.out).toMatch(/\n\{"from":1,"to":2,"roundTripMs":[\d.]+\}\n\{"from":2,"to":1,/);
  });

  test('voters transfer prints the new active controller', { tags: 'slow' }, async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    const active = async (...words: readonly string[]) => {
      const { out } = await runJson(cluster.brokers, clusterVotersCommand, ...words);
      const voters = out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as { nodeId: number; isActive: boolean });
      return voters.filter(({ isActive }) => isActive).map(({ nodeId }) => nodeId);
    };
    const [before] = await active();
    const next = before === 3 ? 1 : 3;
    expect(await active('transfer', String(next))).toEqual([next]);
  });

  test('voters transfer without a node skips a fenced voter', async () => {
    const cluster = new FakeCluster();
    cluster.fence(2);
    const { err } = await runSimulated(cluster, clusterVotersCommand, 'transfer');
    await cluster.close();
    expect(err).toContain('node 3 was not reported');
  });

  test('voters transfer fails if the target does not become the active controller', async () => {
    const cluster = new FakeCluster();
    const { code, err } = await runSimulated(cluster, clusterVotersCommand, 'transfer 2');
    await cluster.close();
    expect(err).toContain('node 2 was not reported as the active controller');
    expect(code).toBe(1);
  });

  test.each(['add', 'remove'])(
    'voters %s warns on an interrupt that the change may still be applied',
    async (action) => {
      const cluster = new FakeCluster();
      const stop = new AbortController();
      cluster.clientClock.after(500, () => stop.abort());
      const { code, err } = await runSimulated(cluster, clusterVotersCommand, `${action} 2`, {
        signal: stop.signal,
      });
      await cluster.close();
      expect(err).toContain('the change may still be applied');
      expect(code).toBe(130);
    },
  );

  test('features finalize accepts the supported level and rejects a higher one', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const features = (...words: string[]) =>
      runJson(cluster.brokers, clusterFeaturesCommand, ...words);
    const { out } = await features();
    expect(await features('finalize')).toMatchObject({ code: 0, out });
    const rejected = await features('finalize', '1000');
    expect(rejected.err).toContain('UNSUPPORTED_VERSION');
    expect(rejected.code).toBe(1);
    expect((await features()).out).toBe(out);
  });
});
