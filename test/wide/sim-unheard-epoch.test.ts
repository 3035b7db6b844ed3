/** A member has read an epoch that the next leader has never heard of, judged by real brokers. */
import { expect, it } from 'vitest';
import { nextRecord } from '../client/support/records.ts';
import { rejection } from '../client/support/rejection.ts';
import { startCluster } from '../sim/scenarios/setup.ts';

it.each([
  ['it', 'fewer', 1],
  ['it', 'as many', 2],
  ['its successor', 'fewer', 1],
  ['its successor', 'as many', 2],
  ['its successor', 'more', 4],
])(
  '%s goes on where the epoch began, if that leader has %s older records there',
  async (who, _, count) => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const [first, second] = cluster.brokers;
    if (first === undefined || second === undefined) throw new Error('there are three brokers');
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
      await time.complete(client.admin.elect({ topic: 't', partition: 0 }, election), 30_000);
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
      if (who !== 'it') await time.complete(consumer.commit(record), 30_000);
    }
    if (who !== 'it') await time.complete(consumer.close(), 30_000);
    await replace(second, first);
    await write('later', 3);
    if (who !== 'it') {
      consumer = join();
      records = consumer[Symbol.asyncIterator]();
    }
    const error = await time.complete(rejection(records.next()), 30_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '1' } });
    const next = await time.complete(nextRecord(consumer[Symbol.asyncIterator]()), 30_000);
    expect([next.offset, next.text()]).toEqual([1n, 'older']);
  },
);
