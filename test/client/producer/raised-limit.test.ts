import { expect, it, onTestFinished } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

it('a record that is too large by the metadata makes sure that this is still followed', async () => {
  const cluster = new FakeCluster();
  onTestFinished(() => cluster.close());
  const topic = cluster.createTopic('orders', 1, { 'max.message.bytes': '2000' });
  cluster.elect(topic, 0, 1);
  const producer = (await cluster.connect({ brokers: ['b2:9092'] })).producer();
  cluster.hang(2);
  topic.config.set('max.message.bytes', '100000');
  cluster.changed();
  const record = { topic: 'orders', value: 'x'.repeat(5_000) };
  expect((await cluster.run(rejection(producer.send(record)))).code).toBe('RECORD_TOO_LARGE');
  await cluster.time.advance(4_000);
  expect(await cluster.run(producer.send(record))).toMatchObject({ offset: 0n });
});
