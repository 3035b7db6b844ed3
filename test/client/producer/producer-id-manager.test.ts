import { afterEach, describe, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

const record = { topic: 'orders', value: Buffer.alloc(10_000) };

afterEach(() => cluster.close());

describe('ProducerIdManager', () => {
  it('fails sends with a hint if producer IDs are unsupported, unless idempotent is false', async () => {
    cluster = new FakeCluster();
    cluster.supportsProducerIds = false;
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const error = await cluster.run(rejection(hw.producer().send({ topic: 'orders' })));
    expect(error).toMatchObject({ code: 'UNSUPPORTED_VERSION', outcome: 'not-written' });
    expect(error.details['hint']).toContain('idempotent: false');
    const plain = hw.producer({ idempotent: false });
    expect((await cluster.run(plain.send({ topic: 'orders', value: 'v' }))).offset).toBe(0n);
  });

  it('does not call onRetry when the producer ID takes only a second', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    cluster.latencyMs = 500;
    const codes: string[] = [];
    await cluster.run(hw.producer({ onRetry: ({ error }) => codes.push(error.code) }).send(record));
    expect(codes).toEqual([]);
  });

  it('keeps only one request in flight during a long controller outage', {
    tags: 'slow',
  }, async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    cluster.hasController = false;
    const sent = hw.producer({ deliveryTimeoutMs: 600_000 }).send({ topic: 'orders' });
    await cluster.time.advance(200_000);
    cluster.hasController = true;
    expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
    await cluster.time.advance(2_000);
    expect(cluster.nextProducer).toBe(2);
  });

  it('gets a new producer ID only for the partition that ran out of producer epochs', async () => {
    cluster = new FakeCluster();
    cluster.firstProducerEpoch = 2 ** 15 - 1;
    const { partitions } = cluster.createTopic('orders', 2);
    const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 2_000 });
    const send = (partition: number) => producer.send({ topic: 'orders', partition });
    await cluster.run(Promise.all([send(0), send(1)]));
    cluster.hasController = false;
    partitions[0]?.produceErrors.push('INVALID_RECORD');
    await cluster.run(rejection(send(0)));
    expect(await cluster.run(rejection(send(0)))).toMatchObject({ outcome: 'not-written' });
    await cluster.run(send(1), 10);
    await cluster.time.advance(60_000);
    cluster.hasController = true;
    await cluster.run(send(0));
    const ids = partitions.map(({ batches }) => batches.map(({ header }) => header.producerId));
    expect(ids).toEqual([
      [1, 2],
      [1, 1],
    ]);
  });

  it('requests an ID again on the next send after a rejection', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 2);
    const producer = (await cluster.connect()).producer();
    const send = (partition: number) => producer.send({ topic: 'orders', partition });
    cluster.supportsProducerIds = false;
    const errors = await cluster.run(Promise.all([rejection(send(0)), rejection(send(1))]));
    expect(errors).toMatchObject([{ outcome: 'not-written' }, { outcome: 'not-written' }]);
    cluster.supportsProducerIds = true;
    expect(await cluster.run(send(1))).toMatchObject({ offset: 0n });
    expect(await cluster.run(send(0))).toMatchObject({ offset: 0n });
  });
});
