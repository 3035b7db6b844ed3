import { expect, test } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import {
  clusterDescribeCommand,
  clusterFeaturesCommand,
} from '../../../../client/cli/commands/cluster.ts';
import { clusterRemoveCommand } from '../../../../client/cli/commands/cluster-remove.ts';
import { clusterVotersCommand } from '../../../../client/cli/commands/cluster-voters.ts';
import { connect } from '../../../../client/connect.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';
import { runForPeople, runOn } from './run-on.ts';

test('cluster remove ends well when the broker is gone with its last replica; an unknown one is refused', async () => {
  await using cluster = await startCluster({ nodes: 2 });
  await using client = await connect({ brokers: cluster.brokers });
  const config = { 'min.insync.replicas': '1' };
  await client.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1, config });
  const removed = await runOn(cluster.brokers, clusterRemoveCommand, '2');
  expect(removed.err).toContain('still holds 1 replicas');
  expect(removed).toMatchObject({ code: 0 });
  expect(JSON.parse(removed.out)).toEqual({ node: 2, replicasLeft: 0 });
  const unknown = await runOn(cluster.brokers, clusterRemoveCommand, '2');
  expect(unknown).toMatchObject({ code: 1, out: '' });
  expect(unknown.err).toContain('UNKNOWN_BROKER');
});

test('brokers that nobody watches any more are said to be as they were', async () => {
  await using cluster = await startCluster({ nodes: 2 });
  const describe = () => runOn(cluster.brokers.slice(0, 1), clusterDescribeCommand);
  expect(await describe()).toMatchObject({ code: 0, err: '' });
  await cluster.kill(2);
  await expect
    .poll(async () => (await describe()).err, { timeout: 10_000 })
    .toMatch(/knows no active controller/);
  const voters = await runOn(cluster.brokers.slice(0, 1), clusterVotersCommand);
  expect(voters.err).toMatch(/knows no active controller/);
});

test('a broker that holds nothing beside others that do is pointed out, with the way to its share', async () => {
  await using cluster = await startCluster({ nodes: 2 });
  await using client = await connect({ brokers: cluster.brokers });
  const describe = async () => (await runForPeople(cluster.brokers, clusterDescribeCommand)).out;
  expect(await describe()).not.toContain('cluster spread');
  await client.admin.createTopic({ name: 'orders', assignment: [[1], [1]] });
  expect(await describe()).toContain('\nNo replica is on node 2 yet: highwater cluster spread ');
});

test('who hands the controller over is shown the new one', async () => {
  await using cluster = await startCluster({ nodes: 3 });
  const active = async (...words: readonly string[]) => {
    const { out } = await runOn(cluster.brokers, clusterVotersCommand, ...words);
    const voters = out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as { node: number; isActive: boolean });
    return voters.filter(({ isActive }) => isActive).map(({ node }) => node);
  };
  const [before] = await active();
  const next = before === 3 ? 1 : 3;
  expect(await active('transfer', String(next))).toEqual([next]);
});

test('a hand-over to whichever voter passes over one that is down', async () => {
  const cluster = new FakeCluster();
  cluster.fence(2);
  const { err } = await runTyped(cluster, clusterVotersCommand, 'transfer');
  await cluster.close();
  expect(err).toContain('node 3 was asked');
});

test('a hand-over after which the voter is not seen to lead has failed', async () => {
  const cluster = new FakeCluster();
  const { code, err } = await runTyped(cluster, clusterVotersCommand, 'transfer 2');
  await cluster.close();
  expect(err).toContain('node 2 was asked to be the active controller, and is not seen');
  expect(code).toBe(1);
});

test.each(['add', 'remove'])(
  'Ctrl-C in voters %s says that it may be done all the same',
  async (action) => {
    const cluster = new FakeCluster();
    const stop = new AbortController();
    cluster.clientClock.after(500, () => stop.abort());
    const { code, err } = await runTyped(cluster, clusterVotersCommand, `${action} 2`, {
      signal: stop.signal,
    });
    await cluster.close();
    expect(err).toContain('the change may still be made');
    expect(code).toBe(130);
  },
);

test('features are finalised at the level that all speak, and at no higher one', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const features = (...words: string[]) => runOn(cluster.brokers, clusterFeaturesCommand, ...words);
  const { out } = await features();
  expect(await features('finalise')).toMatchObject({ code: 0, out });
  const refused = await features('finalise', '1000');
  expect(refused.err).toContain('UNSUPPORTED_VERSION');
  expect(refused.code).toBe(1);
  expect((await features()).out).toBe(out);
});
