import { describe, expect, it } from 'vitest';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { recoverQuorumFrom } from '../cluster/variants/lost-quorum.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('clients after quorum recovery loses a topic change', { tags: 'slow' }, () => {
  /**
   * Writes one record to node 4, then stops controller 1. `recover` restores the quorum from that
   * stale controller.
   */
  async function setUp() {
    const roles = ['controller', 'controller', 'controller', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 3_000);
    const { time } = world;
    const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[4]] }));
    const producer = client.producer({ deliveryTimeoutMs: 5_000 });
    const send = (value: string, where: { key?: string } = {}) =>
      run(
        producer.send({ topic: 't', value, ...where }).then(
          ({ partition, offset }) => `${partition}@${offset}`,
          ({ code, outcome }: HighwaterError) => `${code} ${outcome}`,
        ),
      );
    await send('a');
    await time.advance(1_000);
    const [survivor, ...others] = cluster.nodes.slice(0, 3) as [SimNode, SimNode, SimNode];
    survivor.kill();
    await time.advance(2_000);
    const recover = async () => {
      for (const node of others) node.loseDisk();
      await run(recoverQuorumFrom(cluster, survivor));
      for (const node of [survivor, ...cluster.brokers]) node.start();
      await time.advance(10_000);
    };
    const read = async () => {
      const values: string[] = [];
      for await (const record of client.reader({ topic: 't', follow: false }))
        values.push(record.text());
      return values;
    };
    return {
      time,
      cluster,
      client,
      admin: client.admin,
      producer,
      run,
      send,
      recover,
      log: () => run(read()),
    };
  }

  it('a producer routes keys to the remaining partitions', async () => {
    const { admin, producer, run, send, recover, log } = await setUp();
    await run(admin.addPartitions('t', 2));
    expect(await send('forgotten', { key: 'd' })).toBe('1@0');
    await recover();
    expect(await send('b', { key: 'd' })).toBe('0@1');
    expect(await run(producer.barrier({ acks: 'all' }))).toMatchObject([{ partition: 0 }]);
    expect(await log()).toEqual(['a', 'b']);
    await run(admin.addPartitions('t', 2));
    expect(await send('c', { key: 'd' })).toBe('1@0');
  });

  it('a reader of a lost partition fails with UNKNOWN_PARTITION', async () => {
    const { time, client, admin, run, send, recover } = await setUp();
    await run(admin.addPartitions('t', 2));
    await send('forgotten', { key: 'd' });
    const records = client.reader({ topic: 't', partition: 1 })[Symbol.asyncIterator]();
    await run(records.next());
    const next = records.next().catch(({ code }: HighwaterError) => code);
    await recover();
    expect(await time.complete(next, 30_000)).toBe('UNKNOWN_PARTITION');
  });

  it('a consumer continues without the lost partition', async () => {
    const { client, admin, run, send, recover } = await setUp();
    await run(admin.addPartitions('t', 2));
    const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    await send('forgotten', { key: 'd' });
    await run(records.next().then(() => records.next()));
    const next = records.next();
    await recover();
    await send('b', { key: 'd' });
    expect(await run(next)).toMatchObject({ value: { partition: 0 } });
  });

  it('a new record is not mistaken for a duplicate when a topic deletion is undone', async () => {
    const { time, cluster, admin, run, send, recover, log } = await setUp();
    cluster.brokers[0]?.kill();
    await time.advance(3_000);
    await run(admin.deleteTopic('t'));
    await time.advance(1_000);
    await recover();
    expect(await send('b')).toBe('0@1');
    expect(await log()).toEqual(['a', 'b']);
  });
});

describe('recovery from a controller with a stale ISR', { tags: 'slow' }, () => {
  const records = 5;

  /**
   * All records are on two of three brokers; the third, which has none, is the first to come back.
   */
  async function firstIsBehind() {
    const { world, cluster } = createCluster([
      'controller',
      'controller',
      'controller',
      'broker',
      'broker',
      'broker',
    ]);
    const { time } = world;
    const [survivor, ...others] = cluster.nodes.filter(({ isVoter }) => isVoter);
    if (survivor === undefined) throw new Error('expected three controllers');
    for (const node of cluster.nodes) node.start();
    await time.advance(3_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    const topic = { name: 't', partitions: 1, replicationFactor: 3 };
    await time.complete(client.admin.createTopic(topic), 30_000);
    await time.advance(2_000);
    const [placed] = cluster.partitions();
    if (placed === undefined) throw new Error('the topic is missing');

    survivor.kill();
    const brokers = cluster.nodes.filter(({ isBroker }) => isBroker);
    const [behind] = brokers.filter(({ id }) => id !== placed.state.leader);
    behind?.kill();
    await time.advance(3_000);
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < records; sent++)
      await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    // Wait for the high watermarks to be checkpointed.
    await time.advance(10_000);
    for (const broker of brokers) broker.kill();
    for (const node of others) node.loseDisk();
    await time.complete(recoverQuorumFrom(cluster, survivor), 30_000);

    survivor.start();
    behind?.start();
    return {
      time,
      producer,
      startOthers: () => {
        for (const broker of brokers) broker.start();
      },
      ends: () =>
        brokers.map(({ id }) => cluster.replica(id, placed.topic.topicId, 0)?.log.logEndOffset),
    };
  }

  it('does not elect a lagging replica just because it returns first', async () => {
    const { time, startOthers, ends } = await firstIsBehind();
    await time.advance(3_000);
    startOthers();
    await time.advance(20_000);
    expect(ends()).toEqual([records, records, records]);
  });

  it('truncates longer replicas that return after the election', async () => {
    const { time, producer, startOthers, ends } = await firstIsBehind();
    await time.advance(40_000);
    startOthers();
    await time.advance(20_000);
    await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    expect(ends()).toEqual([1, 1, 1]);
  });
});

describe('restoring a single-node cluster from a backup', { tags: 'slow' }, () => {
  /**
   * The backup has two of the five records that the reader has seen. Four more follow the restore.
   */
  async function restoreBackup() {
    const { world, cluster, client } = await startCluster(['broker,controller'], 1_000);
    const run = <Result>(work: Promise<Result>) => world.time.complete(work, 60_000);
    const node = cluster.node(1) as SimNode;
    const producer = client.producer();
    const write = async (...values: string[]) => {
      for (const value of values) await run(producer.send({ topic: 't', value }));
    };
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await write('a', 'b');
    node.kill();
    const backup = copyStorage(node);
    node.start();
    await write('c', 'd', 'e');
    for (const name of ['x', 'y', 'z']) await run(client.admin.createTopic({ name }));
    const reader = client.reader({ topic: 't', from: 'earliest' })[Symbol.asyncIterator]();
    for (let read = 0; read < 5; read++) await run(reader.next());
    node.loseDisk(backup);
    await run(recoverQuorumFrom(cluster, node));
    node.start();
    await world.time.advance(3_000);
    // The first attempt uses the dead connection, so its outcome is unknown.
    await expect(write('unsure')).rejects.toMatchObject({ outcome: 'maybe-written' });
    await write('f', 'g', 'h', 'i');
    return { run, client, reader };
  }

  it('fails a reader that is ahead of the backup with POSITION_LOST', async () => {
    const { run, reader } = await restoreBackup();
    await expect(run(reader.next())).rejects.toMatchObject({ code: 'POSITION_LOST' });
  });

  it('lets a client with newer metadata see topics created afterwards', async () => {
    const { run, client } = await restoreBackup();
    await run(client.admin.createTopic({ name: 'new', partitions: 1 }));
    const receipt = await run(client.producer().send({ topic: 'new', value: 'v' }));
    expect(receipt.offset).toBe(0n);
  });
});
