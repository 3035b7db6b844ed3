import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('replicating a compacted log again after possible data loss', { tags: 'slow' }, () => {
  const records = 20;

  /** Starts two brokers that both hold all records. The first is the leader. */
  async function setUp(config: Readonly<Record<string, string>>) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const { time, network } = world;
    const { admin } = client;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const [controller, first, second] = cluster.nodes;
    if (!controller || !first || !second) throw new Error('expected three nodes');
    await run(admin.createTopic({ name: 't', assignment: [[first.id, second.id]], config }));
    const producer = client.producer({ acks: 'all' });
    for (let key = 0; key < records; key++)
      await run(producer.send({ topic: 't', key: `${key}`, value: 'v' }));
    const state = () => cluster.partitions()[0]?.state;
    const ends = () =>
      [first, second].flatMap((node) => [...node.replicas].map(({ log }) => log.logEndOffset));
    const until = async (condition: () => boolean): Promise<void> => {
      for (let ms = 0; ms < 10_000 && !condition(); ms++) await time.advance(1);
      expect(condition()).toBe(true);
    };
    return { time, network, cluster, admin, run, until, controller, first, second, state, ends };
  }

  it('does not wipe a replica that rejoined the ISR while its topic became compacted', async () => {
    const fixture = await setUp({ flush: 'os', 'min.insync.replicas': '2' });
    const { time, network, cluster, admin, until, controller, first, second, state } = fixture;
    await time.advance(15_000);
    second.losePower();
    await time.advance(3_000);
    network.cutBoth(first.id, second.id);
    second.start();
    await until(() => cluster.image.brokers.get(nodeId(second.id))?.state === 'active');
    expect(state()?.suspects).toEqual([second.id]);

    // Delay metadata, so that the follower sees the config change only after joining the ISR.
    network.setDelay(controller.id, second.id, { latencyMs: 300, jitterMs: 0 });
    const before = state()?.partitionEpoch;
    const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '1' } as const;
    admin.alterTopic('t', config).catch(() => undefined);
    await until(() => state()?.partitionEpoch !== before);
    network.healAll();
    await until(() => state()?.isr.length === 2);
    first.kill();
    await until(() => state()?.leader === second.id);
    expect(state()?.uncleanEpoch).toBeUndefined();
    first.start();
    await time.advance(5_000);
    expect(fixture.ends()).toEqual([records, records]);
  });

  it('loses nothing when an uncleanly elected leader crashes before persisting its epoch', async () => {
    const fixture = await setUp({
      flush: 'os',
      'cleanup.policy': 'compact',
      'min.insync.replicas': '2',
    });
    const { time, admin, run, until, first, second, state, ends } = fixture;
    await time.advance(15_000);
    for (const node of [first, second]) node.losePower();
    await time.advance(3_000);
    for (const node of [first, second]) node.start();
    await time.advance(3_000);
    await run(admin.alterTopic('t', { flush: 'ack' }));
    first.storage.flushMs = 2_000;
    await run(admin.electLeader({ topic: 't', partition: 0 }, { leader: first.id, unclean: true }));
    await until(() => state()?.isr.length === 2);
    first.losePower();
    first.storage.flushMs = 1;
    await until(() => state()?.leader === second.id);

    first.start();
    await until(() => ends()[0] === 0 || state()?.isr.length === 2);
    second.kill();
    await until(() => state()?.leader === first.id);
    second.start();
    await time.advance(5_000);
    expect(ends()).toEqual([records, records]);
  });
});

describe('a broker that lost its page cache', { tags: 'slow' }, () => {
  const records = 20;

  /** Starts two brokers that hold all records only in their page caches. */
  async function setUp() {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
    for (const node of cluster.nodes) node.start();
    const write = async (): Promise<void> => {
      const brokers = cluster.addresses;
      const client = await openClient(cluster.clientRuntime('c'), {
        brokers,
        connectTimeoutMs: 20_000,
      });
      await world.sleep(1_000);
      const config = { flush: 'os', 'min.insync.replicas': '2' } as const;
      await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 2, config });
      const producer = client.producer({ acks: 'all' });
      for (let sent = 0; sent < records; sent++) await producer.send({ topic: 't', value: 'v' });
    };
    await world.time.complete(write(), 30_000);
    const nodeOf = (id = 0) => {
      const node = cluster.node(id);
      if (node === undefined) throw new Error(`no node ${id}`);
      return node;
    };
    const [placed] = cluster.partitions();
    if (placed === undefined) throw new Error('the topic is missing');
    const { leader: leaderId, replicas } = placed.state;
    const leader = nodeOf(leaderId);
    const other = nodeOf(replicas.find((id) => id !== leader.id));
    const ends = () =>
      [leader, other].map(
        ({ id }) => cluster.replica(id, placed.topic.topicId, 0)?.log.logEndOffset,
      );
    return { world, cluster, controller: nodeOf(1), leader, other, ends };
  }

  it('is not elected after an intervening clean restart', async () => {
    const { world, controller, leader, other, ends } = await setUp();
    const { time, network } = world;
    other.losePower();
    await time.advance(3_000);
    leader.kill(); // The leader's page cache survives.
    network.cut(other.id, controller.id);
    network.cut(controller.id, other.id);
    other.start();
    await time.advance(500);
    other.restart();
    await time.advance(3_000);
    network.healAll();
    await time.advance(10_000);
    leader.start();
    await time.advance(20_000);
    expect(ends()).toEqual([records, records]);
  });

  it('is not elected after its topic changes to flush=ack', async () => {
    const { world, cluster, leader, other, ends } = await setUp();
    const { time } = world;
    other.losePower();
    await time.advance(3_000);
    const change = async (): Promise<void> => {
      const brokers = cluster.addresses;
      const client = await openClient(cluster.clientRuntime('d'), {
        brokers,
        connectTimeoutMs: 20_000,
      });
      await client.admin.alterTopic('t', { flush: 'ack' });
    };
    await time.complete(change(), 30_000);
    leader.kill();
    other.start();
    await time.advance(10_000);
    leader.start();
    await time.advance(20_000);
    expect(ends()).toEqual([records, records]);
  });
});

describe('a replica with possible data loss whose ISR entry and exit arrive in one metadata snapshot', {
  tags: 'slow',
}, () => {
  const causes = ['a power loss', 'damage'] as const;

  it.each(causes)('is elected from the ELR after %s', async (cause) => {
    const snapshots = { everyBytes: 100, trailingBytes: 0, chunkBytes: 4_096 };
    const { world, cluster } = createCluster(['controller', 'broker', 'broker'], {
      snapshots,
    });
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const state = () => cluster.partitions()[0]?.state;
    const [controller, leader, late] = cluster.nodes;
    if (!controller || !leader || !late) throw new Error('expected three nodes');
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await run(connectClient(cluster));
    const config = { flush: 'os', 'min.insync.replicas': '2' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[leader.id, late.id]], config }));
    await run(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }));

    if (cause === 'damage') {
      for (const { log } of late.replicas) await run(log.integrity.markDamage(offset(0)));
      late.kill();
    } else late.losePower();
    await time.advance(3_000);
    late.start();
    while (cluster.image.brokers.get(nodeId(late.id))?.state !== 'active') await time.advance(1);
    expect(state()?.suspects).toEqual([late.id]);
    network.cut(controller.id, late.id);
    network.cut(late.id, controller.id);
    await time.advance(3_000);
    expect(state()).toMatchObject({ isr: [leader.id], elr: [late.id], suspects: [] });

    leader.kill();
    // After a restart the controller has no changes older than its snapshot.
    controller.restart();
    await time.advance(5_000);
    network.healAll();
    await time.advance(10_000);
    expect(state()?.leader).toBe(late.id);
  });
});

describe('an ISR expansion committed together with the fencing of the leader', {
  tags: 'slow',
}, () => {
  it('elects the recovered replica, which learns only during the election that it is in sync', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      3_000,
    );
    const { time, network } = world;
    const [controller, leader, follower] = cluster.nodes;
    if (controller === undefined || leader === undefined || follower === undefined)
      throw new Error('expected three nodes');
    const topic = { name: 't', assignment: [[leader.id, follower.id]] };
    await time.complete(client.admin.createTopic(topic), 30_000);
    await time.complete(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }), 30_000);
    network.cutBoth(leader.id, follower.id);
    follower.loseDisk();
    follower.start();
    await time.advance(3_400);
    // The client finds a broker again.
    await time.complete(client.admin.alterTopic('t', { 'retention.bytes': 1e9 }), 30_000);

    follower.slowDown(20);
    network.healAll();
    await time.runUntil(() => [...follower.replicas][0]?.state.log.logEndOffset === 1, 30_000);
    // The proposal and the fence both wait behind this change.
    controller.slowDown(300);
    const busy = client.admin.alterTopic('t', { 'retention.ms': -1 });
    await time.advance(150);
    leader.kill();
    await time.complete(busy, 30_000);
    await time.advance(5_000);
    expect(cluster.partitions()[0]?.state.leader).toBe(follower.id);
  });
});
