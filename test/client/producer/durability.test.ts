import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

async function setUp(partitions = 1) {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders', partitions);
  const hw = await cluster.connect();
  return { topic, producer: hw.producer({ acks: 'leader' }), partition: topic.partitions[0] };
}

describe('waiting for a sent record to reach a higher acks level (Receipt.reached)', () => {
  it('resolves if the level is reached in time and fails with ACK_TIMEOUT otherwise', async () => {
    const { producer, partition } = await setUp();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    expect(await cluster.run(receipt.reached('all'))).toMatchObject({ storedBy: [1, 2, 3] });
    if (partition !== undefined) partition.replicasStored = 2;
    await cluster.run(receipt.reached('semi-sync'));
    const late = await cluster.run(rejection(receipt.reached('all', { timeoutMs: 1_000 })), 3_000);
    expect(late).toMatchObject({ code: 'ACK_TIMEOUT', details: { storedBy: '1,2' } });
  });

  it('fails with LEADERSHIP_LOST if the new leader lacks the record', async () => {
    const { topic, producer } = await setUp();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    cluster.elect(topic, 0, 2, 1);
    const error = await cluster.run(rejection(receipt.reached('all')), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
  });

  it.each(['PERMISSION_DENIED', 'UNAUTHENTICATED', 'SEMI_SYNC_DISABLED'] as const)(
    'reports %s as maybe-written, like Producer.barrier',
    async (code) => {
      const { producer } = await setUp();
      const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
      cluster.broker(1).partitionError = code;
      const expected = { code, outcome: 'maybe-written' };
      expect(await cluster.run(rejection(receipt.reached('all')))).toMatchObject(expected);
      expect(await cluster.run(rejection(producer.barrier({ replicas: 2 })))).toMatchObject(
        expected,
      );
    },
  );

  it('fails with UNKNOWN_TOPIC after the topic is deleted', async () => {
    const { producer } = await setUp();
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    cluster.topics.delete('orders');
    cluster.changed();
    await cluster.time.advance(10);
    const error = await cluster.run(rejection(receipt.reached('all')), 2_000);
    expect(error.code).toBe('UNKNOWN_TOPIC');
  });

  it('rejects as soon as its signal aborts', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer({ acks: 'leader' });
    const receipt = await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    for (const partition of topic.partitions) partition.replicasStored = 1;
    const stop = new AbortController();
    const waiting = rejection(receipt.reached('all', { signal: stop.signal }));
    await cluster.time.advance(100);
    stop.abort();
    expect((await cluster.run(waiting, 100)).code).toBe('CANCELLED');
  });
});

describe('waiting for all earlier sends to be durable (Producer.barrier)', () => {
  it('times out while a send to a hung leader is pending', async () => {
    const { producer } = await setUp();
    cluster.hang(1);
    const sent = producer.send({ topic: 'orders', value: 'v' });
    const barrier = rejection(producer.barrier({ replicas: 1, timeoutMs: 500 }));
    expect(await cluster.run(barrier, 1_000)).toMatchObject({ code: 'ACK_TIMEOUT' });
    cluster.unhang(1);
    await cluster.run(sent);
  });

  it('does not report the same lost records again in the next call', async () => {
    const { topic, producer } = await setUp();
    const send = () => cluster.run(producer.send({ topic: 'orders', value: 'v' }));
    for (let sent = 0; sent < 3; sent++) await send();
    cluster.elect(topic, 0, 2, 3);
    for (let sent = 0; sent < 5; sent++) await send();
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
    const results = await cluster.run(producer.barrier({ acks: 'all' }), 2_000);
    expect(results).toMatchObject([{ partition: 0, endOffset: 5n, isReached: true }]);
  });

  it('detects the loss of the last record after several leader changes', async () => {
    const { topic, producer } = await setUp();
    for (const leader of [2, 2, 3, 3]) {
      if (topic.partitions[0]?.leader !== leader) cluster.elect(topic, 0, leader);
      await cluster.run(producer.send({ topic: 'orders', value: 'kept' }));
    }
    cluster.elect(topic, 0, 1, 1);
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error.code).toBe('LEADERSHIP_LOST');
  });

  it('lists every partition that lost records', async () => {
    const { topic, producer } = await setUp(3);
    const send = (partition: number) =>
      cluster.run(producer.send({ topic: 'orders', partition, value: 'v' }));
    for (const partition of [0, 1, 2]) await send(partition);
    for (const partition of [0, 1]) cluster.elect(topic, partition, 3, 1);
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 2_000);
    expect(error).toMatchObject({
      code: 'LEADERSHIP_LOST',
      details: { lost: 'orders/0,orders/1' },
    });
    const results = await cluster.run(producer.barrier({ acks: 'all' }), 2_000);
    expect(results).toMatchObject([{ partition: 2, isReached: true }]);
  });

  it('fails on a closed producer instead of returning an empty result', async () => {
    const { producer } = await setUp();
    await cluster.run(producer.send({ topic: 'orders', value: 'x' }, { acks: 'leader' }));
    await cluster.run(producer.close());
    const error = await cluster.run(rejection(producer.barrier({ acks: 'all' })), 1_000);
    expect(error).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
  });

  it('returns a result for each written partition', async () => {
    const { topic, producer, partition } = await setUp(3);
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
