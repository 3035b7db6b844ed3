import { describe, expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { Session } from '../../../client/session.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { decodeBatches } from '../../broker/storage/cleaner/keyed-batches.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('a replica that rejoins after an unclean election', { tags: 'slow' }, () => {
  /** Brokers 2 and 3 have five records, and 2, which leads, has ten more. */
  async function aheadOfSurvivor(settings: Readonly<Record<string, string>> = {}) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const [former, survivor] = cluster.brokers;
    if (former === undefined || survivor === undefined) throw new Error('expected two brokers');
    const write = async (records: number): Promise<void> => {
      const producer = client.producer({ acks: 'all' });
      for (let sent = 0; sent < records; sent++)
        await run(producer.send({ topic: 't', key: `${sent}`, value: 'v' }));
    };
    const config = { 'min.insync.replicas': '1', ...settings } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
    await write(5);
    survivor.kill();
    await write(10);
    /** Elects the survivor uncleanly, writes `records` records, then restarts the former leader. */
    const failOver = async (records: number, deletedBefore?: bigint): Promise<void> => {
      survivor.start();
      await time.advance(3_000);
      await run(client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }));
      await write(records);
      if (deletedBefore !== undefined)
        await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: deletedBefore }));
      former.start();
      await time.advance(5_000);
    };
    const keptOffsets = async (): Promise<number[]> => {
      const files = former.disk.mount(time.clockFor('hand'));
      const names = await run(files.list('/data/kept').catch(() => []));
      const bytes = names.map((name) => former.disk.file(`/data/kept/${name}`).content());
      return decodeBatches(Buffer.concat(bytes)).map(({ baseOffset }) => baseOffset);
    };
    return { world, client, run, former, write, failOver, keptOffsets };
  }

  it.each([3, 8])(
    "copies the %i new records although its log started beyond the survivor's end",
    async (records) => {
      const { world, client, run, former, failOver } = await aheadOfSurvivor();
      await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: 10n }));
      former.kill();
      await failOver(records);
      await run(client.admin.electLeader({ topic: 't', partition: 0 }, { leader: former.id }));
      await world.time.advance(1_000);
      const count = async (): Promise<number> => {
        let read = 0;
        const reader = client.reader({ topic: 't', from: 'earliest', follow: false, level: 'any' });
        for await (const { offset } of reader) if (offset >= 5n) read++;
        return read;
      };
      expect(await run(count())).toBe(records);
    },
  );

  it('backs up the acknowledged records it truncates, even above its checkpointed high watermark', async () => {
    const { former, failOver, keptOffsets } = await aheadOfSurvivor();
    former.kill();
    await failOver(1);
    expect(await keptOffsets()).toEqual([5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
  });

  it('backs up truncated records when the new leader has deleted the common prefix', async () => {
    const { former, failOver, keptOffsets } = await aheadOfSurvivor();
    former.kill();
    await failOver(8, 12n);
    expect(await keptOffsets()).toEqual(expect.arrayContaining([5, 12, 14]));
  });

  it.each([15n, 18n])(
    'warns when discarding its log because the leader starts at offset %i',
    async (start) => {
      const { world, former, failOver } = await aheadOfSurvivor();
      former.kill();
      await failOver(15, start);
      expect(world.reached.get('log-discarded')).toBe(1);
    },
  );

  it('backs up its compacted log when a power loss may have cost it records', async () => {
    const settings = { 'cleanup.policy': 'compact', flush: 'os' } as const;
    const { world, client, run, former, write, failOver, keptOffsets } =
      await aheadOfSurvivor(settings);
    await world.time.advance(15_000);
    await write(1);
    former.losePower();
    await failOver(0);
    expect(await keptOffsets()).toEqual(expect.arrayContaining([0, 5, 14]));
    expect((await run(client.admin.describeTopic('t'))).partitions[0]?.isr).toContain(former.id);
  });

  it('does not wipe its compacted log a second time while joining the ISR', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const config = { 'cleanup.policy': 'compact', flush: 'os' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    const producer = client.producer({ acks: 'all' });
    await run(producer.send({ topic: 't', key: 'flushed', value: 'v' }));
    await time.advance(15_000);
    await run(producer.send({ topic: 't', key: 'recent', value: 'v' }));
    for (const broker of cluster.brokers) broker.losePower();
    await time.advance(2_000);
    for (const broker of cluster.brokers) broker.start();
    await time.advance(4_000);
    const elected = client.admin.electLeader(
      { topic: 't', partition: 0 },
      { unclean: true, leader: 2 },
    );
    await time.runUntil(() => cluster.partitions()[0]?.state.isr.length === 3, 10_000);
    for (const id of [2, 3]) cluster.node(id)?.pause();
    await time.advance(4_000);
    const { topic, state } = cluster.partitions()[0] ?? {};
    expect(state?.leader).toBe(4);
    expect(cluster.replica(4, topic?.topicId ?? '', 0)?.log.storedEnd).toBeGreaterThan(0);
    await run(elected);
  });

  it('recopies a matching compacted log without warning of lost records', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '1' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    const send = () => run(client.producer().send({ topic: 't', key: 'k', value: 'v' }));
    await send();
    await time.advance(15_000);
    for (const id of [3, 4]) cluster.node(id)?.kill();
    await send();
    cluster.node(2)?.kill();
    for (const id of [3, 4]) cluster.node(id)?.start();
    await time.advance(4_000);
    await run(client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true }));
    await time.runUntil(() => cluster.partitions()[0]?.state.isr.length === 2, 10_000);
    expect(world.reached.get('committed-records-truncated')).toBeUndefined();
    expect(world.reached.get('compacted-log-recopied')).toBe(1);
  });

  it('is not elected with an incomplete log, even if it won the unclean election but never led', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '2' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    const producer = client.producer();
    const send = () => run(producer.send({ topic: 't', key: 'k', value: Buffer.alloc(500_000) }));
    const state = () => cluster.partitions()[0]?.state;
    const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
    const storedAt = (node: number) => cluster.replica(node, topicId, 0)?.log.storedEnd ?? 0;
    for (let sent = 0; sent < 20; sent++) await send();
    cluster.node(3)?.kill();
    await send();
    for (const id of [4, 2]) cluster.node(id)?.kill();
    cluster.node(3)?.start();
    await time.advance(4_000);
    const elected = client.admin.electLeader({ topic: 't', partition: 0 }, { unclean: true });
    await time.runUntil(() => state()?.leader === 3, 10_000);
    cluster.node(3)?.kill();
    cluster.node(2)?.start();
    await time.advance(4_000);
    cluster.node(3)?.start();
    await time.runUntil(() => state()?.leader === 2 && storedAt(3) > 0 && storedAt(3) < 20, 10_000);
    cluster.node(2)?.kill();
    await time.advance(4_000);
    cluster.node(2)?.start();
    await time.advance(4_000);
    expect([2, 3].map(storedAt)).toEqual([21, 21]);
    await run(elected);
  });
});

describe('an unclean election during a read with an end offset', { tags: 'slow' }, () => {
  /**
   * Both replicas have five records. Five more, of a later epoch, are lost once the read has
   * started. Returns the number of records read and the error code, if any.
   */
  async function readAcrossTruncation(optionsOf: (survivor: number) => Partial<ReaderOptions>) {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
    const { time } = world;
    for (const node of cluster.nodes) node.start();
    const client = await time.complete(connectClient(cluster), 30_000);
    await time.advance(1_000);
    const config = { 'min.insync.replicas': 1 };
    const topic = { name: 't', partitions: 1, replicationFactor: 2, config };
    await time.complete(client.admin.createTopic(topic), 30_000);
    const producer = client.producer({ acks: 'all' });
    const writeFive = async (): Promise<void> => {
      for (let sent = 0; sent < 5; sent++)
        await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    };
    await writeFive();
    const leader = cluster.partitions().find((placed) => placed.topic.name === 't')?.state.leader;
    const survivor = cluster.brokers.find(({ id }) => id === leader);
    const lost = cluster.brokers.find(({ id }) => id !== leader);
    if (survivor === undefined || lost === undefined) throw new Error('expected two replicas');
    survivor.kill();
    await writeFive();

    const options = { topic: 't', follow: false, maxPrefetchBytes: 1, session: new Session() };
    const reader = client.reader({ ...options, ...optionsOf(survivor.id) });
    const records = reader[Symbol.asyncIterator]();
    let pending = records.next();
    // The reader now knows the log end offset but has received no records.
    await time.advance(3);
    lost.kill();
    survivor.start();
    await time.advance(2_000);
    const election = { leader: survivor.id, unclean: true };
    await time.complete(client.admin.electLeader({ topic: 't', partition: 0 }, election), 30_000);
    let count = 0;
    try {
      for (; (await time.complete(pending, 10_000)).done !== true; count++)
        pending = records.next();
      return { count };
    } catch (caught) {
      return { count, code: HighwaterError.from(caught).code };
    }
  }

  it('does not affect a read that ends below the truncation point', async () => {
    expect(await readAcrossTruncation(() => ({ to: { offset: 4n } }))).toEqual({ count: 4 });
  });

  it('fails a read from a specific node instead of waiting for truncated records', async () => {
    expect(await readAcrossTruncation((readFrom) => ({ readFrom }))).toMatchObject({
      code: 'POSITION_LOST',
    });
  });
});

describe('a consumer that read from a leader epoch unknown to the new leader', {
  tags: 'slow',
}, () => {
  it.each([
    ['that member', 'fewer', 1],
    ['that member', 'as many', 2],
    ['its successor', 'fewer', 1],
    ['its successor', 'as many', 2],
    ['its successor', 'more', 4],
  ])(
    '%s resumes at the start of that epoch when the leader has %s older records there',
    async (resumingMember, _, count) => {
      const roles = ['controller', 'broker', 'broker', 'broker'] as const;
      const { world, cluster, client } = await startCluster(roles, 2_000);
      const { time } = world;
      const [first, second] = cluster.brokers;
      if (first === undefined || second === undefined) throw new Error('expected three brokers');
      const config = { 'min.insync.replicas': 1 };
      const topic = { name: 't', assignment: [[first.id, second.id]], config };
      await time.complete(client.admin.createTopic(topic), 30_000);
      const write = async (value: string, records: number): Promise<void> => {
        const producer = client.producer({ acks: 'all' });
        for (let sent = 0; sent < records; sent++)
          await time.complete(producer.send({ topic: 't', value }), 30_000);
      };
      const replace = async (lost: typeof first, next: typeof first): Promise<void> => {
        lost.kill();
        next.start();
        await time.advance(2_000);
        const election = { leader: next.id, unclean: true };
        await time.complete(
          client.admin.electLeader({ topic: 't', partition: 0 }, election),
          30_000,
        );
      };
      await write('shared', 1);
      second.kill();
      await write('older', count);
      await replace(first, second);
      await write('lost', 2);
      const join = () => client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
      let consumer = join();
      let records = consumer[Symbol.asyncIterator]();
      for (let taken = 0; taken < 3; taken++) {
        const record = await time.complete(nextRecord(records), 30_000);
        if (resumingMember !== 'that member') await time.complete(consumer.commit(record), 30_000);
      }
      if (resumingMember !== 'that member') await time.complete(consumer.close(), 30_000);
      await replace(second, first);
      await write('later', 3);
      if (resumingMember !== 'that member') {
        consumer = join();
        records = consumer[Symbol.asyncIterator]();
      }
      const error = await time.complete(rejection(records.next()), 30_000);
      expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '1' } });
      const next = await time.complete(nextRecord(consumer[Symbol.asyncIterator]()), 30_000);
      expect([next.offset, next.text()]).toEqual([1n, 'older']);
    },
  );
});
