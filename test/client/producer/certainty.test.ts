import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

async function open(partitions = 1) {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders', partitions);
  const hw = await cluster.connect();
  return { topic, producer: hw.producer({ acks: 'leader' }), partition: topic.partitions[0] };
}

describe('certainty in stages', () => {
  it('follows an early ack, and says so when it does not come in time', async () => {
    const { producer, partition } = await open();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    expect(await cluster.run(receipt.reached('all'))).toMatchObject({ storedBy: [1, 2, 3] });
    if (partition !== undefined) partition.replicasStored = 2;
    await cluster.run(receipt.reached('semi-sync'));
    const late = await cluster.run(rejection(receipt.reached('all', { timeoutMs: 1_000 })), 3_000);
    expect(late).toMatchObject({ code: 'ACK_TIMEOUT', facts: { storedBy: '1,2' } });
  });

  it('is never claimed under another leader', async () => {
    const { topic, producer } = await open();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    cluster.elect(topic, 0, 2, 1);
    const error = await cluster.run(rejection(receipt.reached('all')), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
  });

  it.each(['PERMISSION_DENIED', 'UNAUTHENTICATED', 'SEMI_SYNC_OFF'] as const)(
    'that is refused with %s does not call the acknowledged records not written',
    async (code) => {
      const { producer } = await open();
      const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
      cluster.broker(1).partitionError = code;
      const refused = { code, outcome: 'maybe-written' };
      expect(await cluster.run(rejection(receipt.reached('all')))).toMatchObject(refused);
      expect(await cluster.run(rejection(producer.barrier({ replicas: 2 })))).toMatchObject(
        refused,
      );
    },
  );

  it('is not waited for in a topic that is deleted', async () => {
    const { producer } = await open();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    cluster.topics.delete('orders');
    cluster.changed();
    await cluster.time.advance(10);
    const error = await cluster.run(rejection(receipt.reached('all')), 2_000);
    expect(error.code).toBe('UNKNOWN_TOPIC');
  });

  it('at a barrier is not waited for beyond its time, also while a leader is gone', async () => {
    const { producer } = await open();
    cluster.hang(1);
    const sent = producer.send({ topic: 'orders', value: 'v' });
    const barrier = rejection(producer.barrier({ replicas: 1, timeoutMs: 500 }));
    expect(await cluster.run(barrier, 1_000)).toMatchObject({ code: 'ACK_TIMEOUT' });
    cluster.unhang(1);
    await cluster.run(sent);
  });

  it('at a barrier says once that records were lost, then goes on with what was written since', async () => {
    const { topic, producer } = await open();
    const send = () => cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    for (let sent = 0; sent < 3; sent++) await send();
    cluster.elect(topic, 0, 2, 3);
    for (let sent = 0; sent < 5; sent++) await send();
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
    const results = await cluster.run(producer.barrier({ acks: 'all' }), 2_000);
    expect(results).toMatchObject([{ partition: 0, endOffset: 5n, isReached: true }]);
  });

  it('at a barrier covers the last record of the last of several leaders', async () => {
    const { topic, producer } = await open();
    for (const leader of [2, 2, 3, 3]) {
      if (topic.partitions[0]?.leader !== leader) cluster.elect(topic, 0, leader);
      await cluster.run(producer.send({ topic: 'orders', value: 'kept' }));
    }
    cluster.elect(topic, 0, 1, 1);
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
  });

  it('at a barrier says of every partition that its records were lost', async () => {
    const { topic, producer } = await open(3);
    const send = (partition: number) =>
      cluster.run(producer.send({ topic: 'orders', partition, value: 'v' }));
    for (const partition of [0, 1, 2]) await send(partition);
    for (const partition of [0, 1]) cluster.elect(topic, partition, 3, 1);
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error).toMatchObject({
      code: 'LEADERSHIP_LOST',
      facts: { lost: 'orders/0,orders/1' },
    });
    const results = await cluster.run(producer.barrier({ acks: 'all' }), 2_000);
    expect(results).toMatchObject([{ partition: 2, isReached: true }]);
  });

  it('at a barrier is not told by a producer that is closed, as if nothing had been written', async () => {
    const { producer } = await open();
    await cluster.run(producer.send({ topic: 'orders', value: 'x' }, { acks: 'leader' }));
    await cluster.run(producer.close());
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 1_000);
    expect(error).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
  });

  it('at a barrier is told for each partition that was written', async () => {
    const { topic, producer, partition } = await open(3);
    for (const number of [0, 1]) void producer.send({ topic: 'orders', partition: number });
    if (partition !== undefined) partition.replicasStored = 1;
    const results = await cluster.run(producer.barrier({ replicas: 3, timeoutMs: 500 }), 2_000);
    expect(results).toEqual([
      { topic: 'orders', partition: 0, endOffset: 1n, isReached: false, storedBy: [1], isrSize: 3 },
      {
        topic: 'orders',
        partition: 1,
        endOffset: 1n,
        isReached: true,
        storedBy: [1, 2, 3],
        isrSize: 3,
      },
    ]);
    expect(topic.partitions[2]?.end).toBe(0);
  });
});

describe('an atomic batch', () => {
  it('is one batch of one partition, apart from what comes before and behind it', async () => {
    const { producer, partition } = await open();
    void producer.send({ topic: 'orders', value: 'before' });
    const records = ['a', 'b', 'c'].map((value) => ({ topic: 'orders', value }));
    const atomic = producer.sendBatch(records, { atomic: true });
    await cluster.time.settle();
    void producer.send({ topic: 'orders', value: 'behind' });
    await cluster.run(Promise.all([atomic, producer.flush()]));
    expect(partition?.batches.map(({ header }) => header.recordCount)).toEqual([1, 3, 1]);
    const wide = [{ topic: 'orders' }, { topic: 'orders', partition: 0 }];
    const error = await cluster.run(rejection(producer.sendBatch(wide, { atomic: true })));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
  });

  it.each([
    ['known', 'orders'],
    ['created meanwhile', 'later'],
  ])('keeps its place in a topic that is %s, and a flush waits for it', async (_, topic) => {
    const { producer } = await open();
    void producer.send({ topic, value: '1' });
    void producer.sendBatch([{ topic, value: '2' }], { atomic: true });
    void producer.send({ topic, value: '3' });
    const flushed = producer.flush();
    if (!cluster.topics.has(topic)) cluster.createTopic(topic);
    await cluster.run(flushed);
    expect(cluster.topics.get(topic)?.partitions[0]?.values()).toEqual(['1', '2', '3']);
  });

  it('with an expected offset is written only there, also over a retry', async () => {
    const { producer, partition } = await open();
    const write = (value: string, expectedOffset: bigint) =>
      producer.sendBatch([{ topic: 'orders', value }], { expectedOffset });
    await cluster.run(write('0', 0n));
    const error = await cluster.run(rejection(write('never', 0n)));
    expect(error).toMatchObject({ code: 'OFFSET_MISMATCH', outcome: 'not-written' });
    if (partition !== undefined) partition.isAckHeld = true;
    const retried = write('1', 1n);
    await cluster.time.advance(20);
    cluster.network.disconnect('client', 'b1');
    if (partition !== undefined) partition.isAckHeld = false;
    const sent = await cluster.run(retried, 5_000);
    expect(sent.ranges).toMatchObject([{ baseOffset: 1n, isDuplicate: true }]);
    expect(partition?.values()).toEqual(['0', '1']);
  });

  it('with an expected offset needs a level that answers', async () => {
    const { producer, partition } = await open();
    const options = { expectedOffset: 0n, acks: 'none' } as const;
    const error = await rejection(producer.sendBatch([{ topic: 'orders', value: '0' }], options));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
    expect(partition?.values()).toEqual([]);
  });
});
