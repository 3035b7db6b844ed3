import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('an id that nobody can give for minutes is asked for by one question at a time', async () => {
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

it('a partition whose epochs are used up goes on under another id, however long that takes; the others keep theirs', async () => {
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

it('an id that was refused is asked for again by the next record, of whichever partition', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 2);
  const producer = (await cluster.connect()).producer();
  const send = (partition: number) => producer.send({ topic: 'orders', partition });
  cluster.supportsProducerIds = false;
  const refused = await cluster.run(Promise.all([rejection(send(0)), rejection(send(1))]));
  expect(refused).toMatchObject([{ outcome: 'not-written' }, { outcome: 'not-written' }]);
  cluster.supportsProducerIds = true;
  expect(await cluster.run(send(1))).toMatchObject({ offset: 0n });
  expect(await cluster.run(send(0))).toMatchObject({ offset: 0n });
});
