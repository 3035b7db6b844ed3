import { afterEach, expect, it } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import {
  topicAlterCommand,
  topicCreateCommand,
  topicDescribeCommand,
  topicListCommand,
} from '../../../../client/cli/commands/topic.ts';
import { connect } from '../../../../client/connect.ts';
import { FakeCluster } from '../../support/fake-cluster.ts';
import { runTyped } from '../../support/run-typed.ts';
import { runOn } from './run-on.ts';

let cluster: FakeCluster | undefined;
afterEach(() => cluster?.close());

it.each(['--partitions 6', '--replication-factor 2'])(
  'a topic that is placed by hand takes no %s: one of both would not be meant',
  async (count) => {
    cluster = new FakeCluster();
    const { code, err } = await runTyped(
      cluster,
      topicCreateCommand,
      `orders --assign 1,2 ${count}`,
    );
    expect(err).toContain(`leave out ${count.split(' ')[0]}`);
    expect(code).toBe(2);
    expect(cluster.topics.size).toBe(0);
  },
);

it('a setting is not both given and reset: one of both would not be meant', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const line = 'orders --config retention.ms=100000 --reset retention.ms';
  const { code, err } = await runTyped(cluster, topicAlterCommand, line);
  expect(err).toContain('retention.ms is named by --config and by --reset');
  expect(code).toBe(2);
});

it('topics are listed without an active controller, and said to be of earlier', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  cluster.hasController = false;
  const { code, out, err } = await runTyped(cluster, topicListCommand, '--json');
  expect(JSON.parse(out)).toMatchObject({ topic: 'orders', partitions: 1 });
  expect(err).toMatch(/^No controller is active/);
  expect(code).toBe(0);
});

it('a change that is made by half says which half', async () => {
  await using real = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: real.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 3 });
  const words = ['orders', '--config', 'retention.ms=100000', '--partitions', '2'];
  const { code, err } = await runOn(real.brokers, topicAlterCommand, ...words);
  expect(err).toMatch(/^The settings were changed before this:\n.*INVALID_PARTITIONS/);
  expect(code).toBe(1);
});

it('a topic is described with all its settings, and which of them are its own', async () => {
  await using real = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: real.brokers });
  await client.admin.createTopic({ name: 'orders', config: { 'retention.ms': 100_000 } });
  const { out } = await runOn(real.brokers, topicDescribeCommand, 'orders');
  const rows = out
    .trim()
    .split('\n')
    .map((line): unknown => JSON.parse(line));
  expect(rows).toContainEqual({
    setting: 'retention.ms',
    value: '100000',
    source: 'topic',
    default: false,
  });
  expect(rows).toContainEqual({
    setting: 'min.insync.replicas',
    value: '1',
    source: 'default',
    default: true,
  });
});

it('a topic that nobody decides about any more is described, and said to be of earlier', async () => {
  await using real = await startCluster({ nodes: 2 });
  await using client = await connect({ brokers: real.brokers });
  await client.admin.createTopic({ name: 'orders' });
  const describe = () => runOn(real.brokers.slice(0, 1), topicDescribeCommand, 'orders');
  expect(await describe()).toMatchObject({ code: 0, err: '' });
  await real.kill(2);
  await expect
    .poll(async () => (await describe()).err, { timeout: 10_000 })
    .toMatch(/knows no active controller/);
  expect((await describe()).out).toMatch(/^\{"partition":0,/);
});

it('a topic that is only checked is not told as made, and has no id', async () => {
  await using real = await startCluster({ nodes: 1 });
  const { code, out, err } = await runOn(
    real.brokers,
    topicCreateCommand,
    'orders',
    '--validate-only',
  );
  expect(JSON.parse(out)).toEqual({ topic: 'orders', created: false });
  expect(err).toContain('Nothing was changed');
  expect(code).toBe(0);
});

it.each([
  ['create', topicCreateCommand],
  ['alter', topicAlterCommand],
])('topic %s takes no setting twice: one of both would not be meant', async (_, verb) => {
  cluster = new FakeCluster();
  const line = 'orders --config retention.ms=604800000 --config retention.ms=1000';
  const { code, err } = await runTyped(cluster, verb, line);
  expect(err).toContain('--config names retention.ms twice');
  expect(code).toBe(2);
});

it('a topic that says no number of replicas has as many as there are brokers that stay', async () => {
  await using real = await startCluster({ nodes: 3 });
  await using client = await connect({ brokers: real.brokers });
  // Its only replica cannot be copied, so that the removal lasts.
  await client.admin.createTopic({ name: 'held', assignment: [[3]] });
  await client.producer().send({ topic: 'held', value: 'v' });
  await real.kill(3);
  await client.admin.remove(3);
  expect(await runOn(real.brokers, topicCreateCommand, 'orders')).toMatchObject({ code: 0 });
  const { partitions } = await client.admin.describeTopic('orders');
  expect(partitions[0]?.replicas.toSorted((a, b) => a - b)).toEqual([1, 2]);
});
