import { describe, expect, it } from 'vitest';
import { measureProgress } from '../../../broker/api/admin/descriptions.ts';
import { coordinatorPartition } from '../../../broker/cluster/metadata-source.ts';
import { measurementDeadline } from '../../../broker/replication/lag-measurement.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { readGroups } from '../../../tools/console/server/group-pages.ts';
import { startCluster } from './setup.ts';

describe('lag reporting on a slow disk', { tags: 'slow' }, () => {
  const partitions = 100;
  const mostLagging = 77;
  const callOptions = { timeoutMs: 3_000 };

  /**
   * Broker 2 leads everything and reads slowly. Each partition gets one record, `mostLagging` two.
   */
  async function setUp() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000);
    const assignment = Array.from({ length: partitions }, () => [2, 3]);
    const config = { 'min.insync.replicas': 1 };
    await run(client.admin.createTopic({ name: 't', assignment, config }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const write = async (): Promise<void> => {
      const numbers = [...assignment.keys(), mostLagging];
      const records = numbers.map((partition) => ({ topic: 't', partition, value: 'v' }));
      await run(client.producer().sendBatch(records));
      for (const { disk } of cluster.brokers)
        disk.latency = ({ kind, path }) => (kind === 'read' && path.endsWith('.log') ? 400 : 0);
    };
    return { world, cluster, client, run, write };
  }

  it('reports record lag for all partitions and byte lag for the furthest behind', async () => {
    const { client, run, write } = await setUp();
    await write();
    const lags = (await run(client.groups.describe('g', callOptions))).partitions;
    expect(lags.filter(({ lagRecords }) => lagRecords === 1n)).toHaveLength(partitions - 1);
    expect(lags[mostLagging]?.lagRecords).toBe(2n);
    expect(lags[mostLagging]?.lagMs).toBeDefined();
    expect(lags[mostLagging]?.lagBytes).toBeGreaterThan(0);
    expect(lags.at(-1)).toMatchObject({ lagBytes: undefined, lagMs: undefined });
  });

  it('returns the lag of many groups within the deadline, including time spent queued', async () => {
    const { world, client, run, write } = await setUp();
    for (let more = 1; more < 30; more++)
      await run(client.groups.reset(`g${more}`, { topic: 't', to: 'earliest' }));
    await write();
    const page = await run(readGroups(client, world.time.clock, new AbortController().signal));
    expect(page.groups).toHaveLength(30);
  });

  it('responds within a one-second timeout', async () => {
    const { client, run, write } = await setUp();
    await write();
    const described = await run(client.groups.describe('g', { timeoutMs: 1_000 }));
    expect(described.partitions[mostLagging]?.lagRecords).toBe(2n);
  });

  it('reports unknown byte lag, not zero, for an unmeasured follower', async () => {
    const { cluster, client, run, write } = await setUp();
    cluster.node(3)?.kill();
    await write();
    const described = await run(client.admin.describeTopic('t', callOptions));
    const followers = described.partitions.map(({ progress }) => progress[1]);
    expect(followers[mostLagging]?.lagBytes).toBeGreaterThan(0);
    expect(followers.at(-1)).toMatchObject({ storedEnd: 0n, lagBytes: undefined });
  });
});

describe('consumer group lag', { tags: 'slow' }, () => {
  it('is not computed from a lagging replica on the coordinator', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const scenario = async () => {
      await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3 });
      await client.groups.reset('g', { topic: 't', to: 'earliest' });
      const groupLogs = cluster.partitions().filter(({ topic }) => topic.name === groupsTopic);
      const coordinator = groupLogs.find(
        ({ topic, state }) => state.partition === coordinatorPartition('g', topic),
      )?.state.leader;
      const leader = cluster.brokers.find(({ id }) => id !== coordinator)?.id;
      if (coordinator === undefined || leader === undefined) throw new Error('expected a group');
      await client.admin.electLeader({ topic: 't', partition: 0 }, { leader });
      world.network.cut(leader, coordinator);
      // Acknowledged once the coordinator's node has left the in-sync set.
      await client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
      await world.sleep(1_000);
      return client.groups.describe('g');
    };
    const { partitions } = await world.time.complete(scenario(), 120_000);
    expect(partitions).toMatchObject([{ committedOffset: 0n, highWatermark: 1n, lagRecords: 1n }]);
  });

  it("uses a tombstone's write time, not its delete horizon", async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const scenario = async () => {
      const config = {
        'cleanup.policy': 'compact',
        'segment.ms': 1_000,
        'min.cleanable.dirty.ratio': 0,
      } as const;
      await client.admin.createTopic({ name: 't', partitions: 1, config });
      await client.groups.reset('g', { topic: 't', to: 'earliest' });
      const producer = client.producer();
      await producer.send({ topic: 't', key: 'deleted', value: null });
      await world.sleep(2_000);
      // This write rolls the segment, which is then compacted.
      await producer.send({ topic: 't', key: 'kept', value: 'v' });
      await world.sleep(20_000);
      // Restart to drop the cached, uncompacted batch.
      for (const broker of cluster.brokers) broker.restart();
      await world.sleep(3_000);
      return client.groups.describe('g');
    };
    const { partitions } = await world.time.complete(scenario(), 120_000);
    expect(partitions[0]?.lagMs).toBeGreaterThanOrEqual(25_000);
  });
});

describe('a stale high watermark after a full outage', { tags: 'slow' }, () => {
  /**
   * Nodes 2 and 3 hold two acknowledged records above their checkpointed high watermark. Node 4 is
   * down.
   */
  async function restarted() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    // With the default recovery policy, the election would wait for node 4.
    const config = { 'min.insync.replicas': 3, 'unclean.recovery': 'longest' } as const;
    await run(client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3, config }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const producer = client.producer({ acks: 'all' });
    for (const value of ['a', 'b']) await run(producer.send({ topic: 't', value }));
    // Node 4 leaves the ISR of the group log first, so that log can elect a leader without it.
    cluster.node(4)?.kill();
    await world.time.advance(200);
    for (const node of cluster.nodes) node.kill();
    for (const id of [1, 2, 3]) cluster.node(id)?.start();
    await world.time.advance(5_000);
    return { world, client, run, startLast: () => cluster.node(4)?.start() };
  }

  it('makes group lag unknown instead of zero', async () => {
    const { world, client, run, startLast } = await restarted();
    const lags = async () => (await run(client.groups.describe('g'))).partitions;
    expect(await lags()).toMatchObject([{ highWatermark: undefined, lagRecords: undefined }]);
    startLast();
    await world.time.advance(2_000);
    expect(await lags()).toMatchObject([{ highWatermark: 2n, lagRecords: 2n }]);
  });

  it.each([2, 3])(
    'does not let a client fetching from node %i report that it has caught up',
    async (readFrom) => {
      const { world, client, run, startLast } = await restarted();
      const reader = client.reader({ topic: 't', readFrom, level: 'any' });
      const offsets: bigint[] = [];
      const reading = (async () => {
        for await (const record of reader) offsets.push(record.offset);
      })();
      const seen = reader.caughtUp().then(() => [...offsets]);
      await world.time.advance(1_000);
      startLast();
      expect(await run(seen)).toEqual([0n, 1n]);
      await run(Promise.all([reader.close(), reading]));
    },
  );
});

describe('a follower catching up from before the current epoch', { tags: 'slow' }, () => {
  it('lags by the missing bytes, not by the whole log', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    const config = { 'min.insync.replicas': 1 };
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
    const producer = client.producer({ acks: 'all' });
    await run(producer.send({ topic: 't', value: Buffer.alloc(100_000) }));
    cluster.node(3)?.kill();
    await run(producer.send({ topic: 't', value: 'missed' }));
    cluster.node(2)?.kill();
    cluster.node(2)?.start();
    await world.time.advance(3_000);
    cluster.node(3)?.start();
    const [leader] = cluster.node(2)?.replicas ?? [];
    const isConnected = () =>
      leader?.state.role.kind === 'leader' && leader.state.role.followers.size > 0;
    for (let ms = 0; ms < 5_000 && !isConnected(); ms++) await world.time.advance(1);
    const [[, follower] = []] = await run(
      measureProgress([leader], measurementDeadline(world.time.clock, 3_000)),
    );
    expect(follower).toMatchObject({ nodeId: 3, logEndOffset: 1, storedEnd: 1 });
    expect(follower?.lagBytes).toSatisfy((bytes: number) => bytes > 0 && bytes < 1_000);
  });
});
