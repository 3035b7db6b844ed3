import { describe, expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from './setup.ts';

describe('unclean.recovery=longest', () => {
  const records = 5;

  it('prefers a replica with records to the last leader, which lost its files', {
    tags: 'slow',
  }, async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      3_000,
    );
    const { time } = world;
    const producer = client.producer({ acks: 'all' });
    const config = { 'min.insync.replicas': '1', 'unclean.recovery': 'longest' } as const;
    for (const name of ['t', 'other']) {
      const topic = { name, partitions: 1, replicationFactor: 2, config };
      await time.complete(client.admin.createTopic(topic), 30_000);
      for (let sent = 0; sent < records; sent++)
        await time.complete(producer.send({ topic: name, value: 'v' }), 30_000);
    }
    const find = () => cluster.partitions().find(({ topic }) => topic.name === 't');
    const topicId = find()?.topic.topicId ?? '';
    const leader = cluster.node(find()?.state.leader ?? 0);
    const other = cluster.brokers.find((node) => node !== leader);
    if (leader === undefined || other === undefined) throw new Error('expected two brokers');

    other.kill();
    await time.advance(3_000);
    leader.restart();
    await time.advance(10_000);
    leader.kill();
    const files = leader.disk.mount(time.clockFor('hand'));
    await time.complete(files.removeTree(`/data/logs/${topicId}-0`), 1_000);
    leader.start();
    other.start();
    await time.advance(20_000);
    const ends = cluster.brokers.map(({ id }) => cluster.replica(id, topicId, 0)?.log.logEndOffset);
    expect(ends).toEqual([records, records]);
  });
});

describe('a read with an end offset from the log end or beyond after an unclean election', () => {
  /** Keeps two of five records of epoch 1, then writes `later` records to the new leader. */
  async function truncatedLog(later: number) {
    const roles = ['controller', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const [first, second] = cluster.brokers;
    if (first === undefined || second === undefined) throw new Error('expected two brokers');
    const producer = client.producer({ acks: 'all' });
    const write = async (records: number): Promise<void> => {
      for (let sent = 0; sent < records; sent++) await producer.send({ topic: 't', value: 'v' });
    };
    const truncate = async (): Promise<void> => {
      const config = { 'min.insync.replicas': 1 };
      await client.admin.createTopic({ name: 't', assignment: [[first.id, second.id]], config });
      await write(2);
      second.kill();
      await write(3);
      first.kill();
      second.start();
      await world.sleep(2_000);
      await client.admin.electLeader(
        { topic: 't', partition: 0 },
        { leader: second.id, unclean: true },
      );
      await write(later);
    };
    await time.complete(truncate(), 60_000);
    const count = async (options: Omit<ReaderOptions, 'topic'>): Promise<number> => {
      let records = 0;
      for await (const _ of client.reader({ topic: 't', follow: false, ...options })) records++;
      return records;
    };
    return (options: Omit<ReaderOptions, 'topic'>) => time.complete(count(options), 30_000);
  }

  it.each([
    ['shorter', 1],
    ['back at its old length', 3],
  ])('fails with POSITION_LOST when the log is %s', async (_, later) => {
    const read = await truncatedLog(later);
    const from = { offset: 5n, leaderEpoch: 1 };
    for (const level of ['session', 'any'] as const)
      for (const onOutOfRange of ['fail', 'latest'] as const)
        await expect(read({ from, level, onOutOfRange })).rejects.toMatchObject({
          code: 'POSITION_LOST',
          details: { divergedAt: '2' },
        });
  });

  it('does not report POSITION_LOST for a position that was not truncated', async () => {
    const read = await truncatedLog(0);
    const from = { offset: 2n, leaderEpoch: 2 };
    expect(await read({ from, level: 'any' })).toBe(0);
    await expect(read({ from: { ...from, offset: 3n }, level: 'any' })).rejects.toMatchObject({
      code: 'OFFSET_OUT_OF_RANGE',
    });
  });

  it.each([4n, 5n])(
    'reports the partition and divergence offset, where the session can resume (from %i)',
    async (offset) => {
      const read = await truncatedLog(0);
      await expect(read({ from: { offset, leaderEpoch: 1 } })).rejects.toMatchObject({
        code: 'POSITION_LOST',
        message:
          't/0: The log was truncated and no longer contains this position. The log diverged at offset 2.',
        details: { topic: 't', partition: '0', divergedAt: '2' },
      });
      expect(await read({ from: { offset: 2n, leaderEpoch: 1 } })).toBe(0);
    },
  );
});

describe('a replica whose log starts beyond the end of the new leader', () => {
  it.each(['delete', 'compact,delete'] as const)(
    "copies the leader's whole log with cleanup.policy=%s",
    async (policy) => {
      const roles = ['controller', 'broker', 'broker'] as const;
      const { world, cluster, client } = await startCluster(roles, 2_000);
      const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
      const write = (key: string) => run(client.producer().send({ topic: 't', key, value: key }));
      const target = { topic: 't', partition: 0 };
      const config = { 'cleanup.policy': policy, 'min.insync.replicas': '1' } as const;
      await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
      await write('kept');
      cluster.node(3)?.kill();
      for (const key of ['deleted', 'lost']) await write(key);
      await run(client.admin.deleteRecords({ ...target, before: 2n }));
      cluster.node(2)?.kill();
      cluster.node(3)?.start();
      await world.time.advance(3_000);
      await run(client.admin.electLeader(target, { unclean: true }));
      cluster.node(2)?.start();
      await world.time.advance(3_000);

      expect(cluster.partitions()[0]?.state.isr).toEqual([3, 2]);
      const reader = client.reader({ topic: 't', readFrom: 2, level: 'any', follow: false });
      expect(await run(valuesOf(reader))).toEqual(['kept']);
    },
  );
});
