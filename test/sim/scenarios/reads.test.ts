import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { valuesOf } from '../../client/support/records.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { startCluster } from './setup.ts';

describe('a long-poll fetch from a replica that becomes unavailable', () => {
  /** A long poll at the follower of a partition. */
  async function startLongPoll() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const [follower] = cluster.brokers as [SimNode];
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[3, 2]] }), 30_000);
    await time.advance(200);
    const address = cluster.addresses
      .filter((candidate) => candidate.startsWith(follower.host))
      .join();
    const channel = cluster.clientRuntime('w').connector.connect(address, 'control');
    const target = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
    const partitions = [{ ...target, offset: offset(0), maxBytes: 0 }];
    const request = { maxWaitMs: 60_000, minBytes: 1, maxBytes: 0, level: 'any' } as const;
    const response = channel.unary(
      fetchService.fetch,
      { ...request, partitions },
      { timeoutMs: 90_000 },
    );
    await time.advance(20);
    const failure = async () => (await time.complete(response, 5_000)).partitions[0]?.failure;
    return { time, admin: client.admin, follower, failure };
  }

  it('fails with UNKNOWN_TOPIC when the topic is deleted', async () => {
    const { time, admin, failure } = await startLongPoll();
    await time.complete(admin.deleteTopic('t'), 30_000);
    expect(await failure()).toMatchObject({
      code: 'UNKNOWN_TOPIC',
      message: 'topic "t" does not exist',
    });
  });

  it('fails with NOT_LEADER and names the leader when the replica is reassigned', async () => {
    const { time, admin, failure } = await startLongPoll();
    await time.complete(admin.alterTopic('t', { 'min.insync.replicas': 1 }), 30_000);
    await time.complete(admin.reassignPartition({ topic: 't', partition: 0 }, [3]), 30_000);
    const error = await failure();
    expect([error?.code, error?.details.get('leader')]).toEqual(['NOT_LEADER', '3']);
  });

  it('fails with SHUTTING_DOWN when the node stops', async () => {
    const { follower, failure } = await startLongPoll();
    follower.restart();
    expect(await failure()).toMatchObject({ code: 'SHUTTING_DOWN' });
  });
});

describe('a follower that receives a leader-only request', () => {
  const target = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
  const options = { timeoutMs: 5_000 };

  async function atFollower() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const addressOf = ({ host }: SimNode) =>
      cluster.addresses.filter((address) => address.startsWith(host)).join();
    const [follower, leader] = cluster.brokers.map(addressOf) as [string, string];
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[3, 2]] }), 30_000);
    await time.advance(200);
    const channel = cluster.clientRuntime('w').connector.connect(follower, 'control');
    return { time, channel, details: { leader: '3', leaderEpoch: '1', address: leader } };
  }

  it.each(['leader', 'linearizable'] as const)(
    'names the leader when rejecting a fetch at level %s',
    async (level) => {
      const { time, channel, details } = await atFollower();
      const partitions = [{ ...target, offset: offset(0), maxBytes: 0 }];
      const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 0, level };
      const response = await time.complete(
        channel.unary(fetchService.fetch, request, options),
        5_000,
      );
      const failure = response.partitions[0]?.failure;
      expect(failure?.code).toBe('NOT_LEADER');
      expect(Object.fromEntries(failure?.details ?? [])).toMatchObject(details);
    },
  );

  it('names the leader when rejecting AwaitStored', async () => {
    const { time, channel, details } = await atFollower();
    const written = { ...target, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
    const request = { ...written, acks: 'all', replicas: 0, timeoutMs: 0 } as const;
    const response = channel.unary(produceService.awaitStored, request, options);
    await expect(time.complete(response, 5_000)).rejects.toMatchObject({
      code: 'NOT_LEADER',
      details,
    });
  });
});

describe('timestamp lookups that outlast one request on a slow disk', () => {
  const partitions = 150;
  const since = { timestamp: 1 };
  const from = { topic: 't', from: since };

  /** At eight concurrent lookups, all partitions take 7.5 s. */
  async function setUp() {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000);
    await run(client.admin.createTopic({ name: 't', partitions }));
    const records = Array.from({ length: partitions }, (_, partition) => ({
      topic: 't',
      partition,
      value: 'v',
    }));
    await run(client.producer().sendBatch(records));
    for (const { disk } of cluster.brokers)
      disk.latency = ({ kind, path }) => (kind === 'read' && path.endsWith('.log') ? 400 : 0);
    return { world, client, run };
  }

  it('a group reset keeps partial results across retries', { tags: 'slow' }, async () => {
    const { client, run } = await setUp();
    const steps = await run(client.groups.reset('g', { topic: 't', to: since }));
    expect(steps.filter(({ to }) => to === 0n)).toHaveLength(partitions);
  });

  it('a single-partition lookup does not wait behind a large one', { tags: 'slow' }, async () => {
    const { world, client, run } = await setUp();
    const wide = client.groups.reset('g', { topic: 't', to: since });
    await world.time.advance(100);
    const narrow = { topic: 't', partition: 0, to: since };
    expect(await run(client.groups.reset('h', narrow, { timeoutMs: 2_000 }))).toHaveLength(1);
    await run(wide);
  });

  it.each([
    ['a bounded reader', (client: Client) => client.reader({ ...from, follow: false })],
    ['a tailing reader', (client: Client) => client.reader(from)],
  ])('%s retries rejected lookups', { tags: 'slow' }, async (_, open) => {
    const { client, run } = await setUp();
    const read = async () => {
      const seen = new Set<number>();
      for await (const { partition } of open(client))
        if (seen.add(partition).size === partitions) break;
      return seen.size;
    };
    expect(await run(read())).toBe(partitions);
  });
});

describe('an offset beyond the log end that a deposed leader reports', () => {
  /** The deposed leader has one of four records, and is all that the client reaches for 500 ms. */
  async function withDeposedLeader() {
    const roles = ['controller', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    const open = (host: string) =>
      run(openClient(cluster.clientRuntime(`c-${host}`), { brokers: [`${host}:9092`] }));
    const config = { 'min.insync.replicas': '1' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
    await run(client.producer().send({ topic: 't', value: 'a' }));
    const staleClient = await open('host-2');
    cluster.rpc.hold('c-host-2', 'host-3');
    for (const other of [1, 3]) world.network.cutBoth(nodeId(2), nodeId(other));
    await world.time.advance(1_500);
    const producer = (await open('host-3')).producer();
    for (const value of ['b', 'c', 'd']) await run(producer.send({ topic: 't', value }));
    world.time.clock.after(500, () => cluster.rpc.release('c-host-2', 'host-3'));
    return { run, staleClient };
  }

  it('is a valid start for a read with an end offset', async () => {
    const { run, staleClient } = await withDeposedLeader();
    const from = { offset: 2n };
    const reader = staleClient.reader({
      topic: 't',
      from,
      follow: false,
      onOutOfRange: 'earliest',
    });
    expect(await run(valuesOf(reader))).toEqual(['c', 'd']);
  });

  it('is a valid target for a group reset', async () => {
    const { run, staleClient } = await withDeposedLeader();
    const reset = staleClient.groups.reset('g', { topic: 't', to: { offset: 2n }, dryRun: true });
    expect(await run(reset)).toHaveLength(1);
  });
});
