import { afterEach, expect, it } from 'vitest';
import type { Producer, ProducerRetry } from '../../../client/index.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const record = { topic: 'orders', value: Buffer.alloc(10_000) };

/** A producer with room for a few records, whose leader is dead, and what is sent in the meantime. */
async function stuck(deliveryTimeoutMs: number) {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  cluster.hang(1);
  return hw.producer({ bufferBytesMax: 25_000, deliveryTimeoutMs });
}

it('a record that waits for room has its outcome in time', async () => {
  const producer = await stuck(2_000);
  const sent = [1, 2, 3, 4].map(() => rejection(producer.send(record)));
  const errors = await cluster.run(Promise.all(sent), 2_500);
  for (const { code } of errors) expect(code).toBe('DEADLINE_EXCEEDED');
});

it('a batch larger than the memory has its outcome once some of it is late', async () => {
  const producer = await stuck(2_000);
  const sent = rejection(producer.sendBatch(Array.from({ length: 200 }, () => record)));
  expect((await cluster.run(sent, 2_500)).code).toBe('DEADLINE_EXCEEDED');
});

it('whether there is a topic is asked until the record is late, and no longer', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  cluster.hasController = false;
  const late = rejection(hw.producer({ deliveryTimeoutMs: 2_000 }).send(record));
  const sent = hw.producer().send(record);
  const error = await cluster.run(late, 2_500);
  expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
  await cluster.time.advance(30_000);
  cluster.hasController = true;
  cluster.createTopic('orders');
  expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
});

it('a record has its own time, whatever has waited longer before it', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, undefined);
  const hw = await cluster.connect();
  const producer = hw.producer({ deliveryTimeoutMs: 2_000 });
  const late = rejection(producer.send(record));
  await cluster.time.advance(1_500);
  const sent = producer.send(record);
  expect((await cluster.run(late, 1_000)).code).toBe('DEADLINE_EXCEEDED');
  cluster.elect(topic, 0, 1);
  expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
});

it('a record that waits for room behind a batch has its outcome in time', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders', 2);
  for (const partition of [0, 1]) cluster.elect(topic, partition, undefined);
  const hw = await cluster.connect();
  const producer = hw.producer({ bufferBytesMax: 25_000, deliveryTimeoutMs: 2_000 });
  const others = [1, 2, 3].map(() => rejection(producer.send({ ...record, partition: 0 })));
  await cluster.time.advance(1_000);
  const small = { topic: 'orders', partition: 1 };
  others.push(rejection(producer.sendBatch([small])));
  const last = rejection(producer.send(small));
  expect((await cluster.run(last, 2_500)).code).toBe('DEADLINE_EXCEEDED');
  await cluster.run(Promise.all(others));
});

it('a record that finds room when late batches go is not put into one of them', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, undefined);
  const hw = await cluster.connect();
  const producer = hw.producer({ bufferBytesMax: 30_000, deliveryTimeoutMs: 8_000 });
  // Two levels make two batches, which are late together; the second is open.
  const late = [producer.send(record, { acks: 'leader' }), producer.send(record)].map(rejection);
  await cluster.time.advance(900);
  const waiting = producer.send({ topic: 'orders', value: 'in time' });
  await cluster.run(Promise.all(late));
  cluster.elect(topic, 0, nodeId(1));
  await cluster.run(waiting, 2_000);
  expect(topic.partitions[0]?.values()).toEqual(['in time']);
});

it('a record that finds no room behind several batches has its outcome in time', async () => {
  const producer = await stuck(2_000);
  const batch = [record, record, record, record];
  const others = [1, 2, 3].map(() => rejection(producer.sendBatch(batch)));
  const last = await cluster.run(rejection(producer.send(record)), 2_500);
  expect(last).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
  await cluster.run(Promise.all(others));
});

it('a record that is nearly late does not shorten the time of those that leave with it', async () => {
  cluster = new FakeCluster(1);
  const topic = cluster.createTopic('orders', 2);
  for (const partition of [0, 1]) cluster.elect(topic, partition, undefined);
  const hw = await cluster.connect();
  const producer = hw.producer({ idempotent: false, deliveryTimeoutMs: 2_000 });
  const late = rejection(producer.send({ topic: 'orders', partition: 0 }));
  await cluster.time.advance(1_900);
  const sent = producer.send({ topic: 'orders', partition: 1 });
  for (const partition of topic.partitions) {
    partition.elect(nodeId(1));
    partition.isAckHeld = true;
  }
  cluster.changed();
  expect((await cluster.run(late)).code).toBe('DEADLINE_EXCEEDED');
  await cluster.time.advance(500);
  for (const partition of topic.partitions) partition.releaseAcks();
  expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
});

it('what is never sent for want of a controller says so, and those who wait are told', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  cluster.hasController = false;
  const retries: ProducerRetry[] = [];
  const onRetry = (retry: ProducerRetry) => retries.push(retry);
  const late = rejection(hw.producer({ onRetry, deliveryTimeoutMs: 2_000 }).send(record));
  const error = await cluster.run(late, 2_500);
  expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
  expect(error.message).toContain('there is no producer id yet');
  expect(retries[0]?.error.code).toBe('CONTROLLER_NOT_AVAILABLE');
});

it('a producer id that takes a second to come is no news of a missing controller', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  cluster.latencyMs = 500;
  const codes: string[] = [];
  await cluster.run(hw.producer({ onRetry: ({ error }) => codes.push(error.code) }).send(record));
  expect(codes).toEqual([]);
});

it('a writer says not written only if that is so of all records that failed', async () => {
  cluster = new FakeCluster();
  const [refusing, slow] = cluster.createTopic('orders', 2).partitions;
  refusing?.produceErrors.push('INVALID_RECORD');
  if (slow !== undefined) slow.isAckHeld = true;
  const writer = (await cluster.connect()).producer({ deliveryTimeoutMs: 2_000 }).writer();
  for (const partition of [0, 1]) await writer.write({ topic: 'orders', partition, value: 'v' });
  const error = await cluster.run(rejection(writer.flush()));
  expect(slow?.values()).toEqual(['v']);
  expect(error.facts).toMatchObject({ written: '0', failed: '2' });
  expect(error).toMatchObject({ code: 'INVALID_RECORD', outcome: 'maybe-written' });
});

it('a record that is larger than the memory waits for room like any other', async () => {
  cluster = new FakeCluster();
  const [partition] = cluster.createTopic('orders').partitions;
  const producer = (await cluster.connect()).producer({ bufferBytesMax: 25_000 });
  const large = { topic: 'orders', value: 'v'.repeat(30_000) };
  await cluster.run(Promise.all([producer.send(large), producer.send(large)]));
  expect(partition?.values()).toHaveLength(2);
});

it('what waits for a first leader does not wait for a broker that hangs to tell of one', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  cluster.elect(topic, 0, undefined);
  const producer = (await cluster.connect({ brokers: ['b1:9092'] })).producer();
  const sent = producer.send(record);
  await cluster.time.advance(100);
  cluster.hang(1);
  cluster.elect(topic, 0, 2);
  expect(await cluster.run(sent, 3_000)).toMatchObject({ offset: 0n });
});

it.each([
  ['is acknowledged', (): void => cluster.unhang(1)],
  ['is ended by a close', (producer: Producer) => producer.close()],
])('a late record that %s after all is counted once', async (_, end) => {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 400 });
  const writer = producer.writer();
  await cluster.run(producer.send(record));
  cluster.hang(1);
  void writer.write(record);
  await cluster.time.advance(1_000);
  void end(producer);
  await cluster.time.advance(10);
  expect([writer.writtenCount, writer.failedCount, producer.bufferedBytes]).toEqual([0, 1, 0]);
  expect(() => writer.write(record)).toThrow('not delivered in time');
});

it('a record that has waited for room gets no new time to wait for its topic', async () => {
  const producer = await stuck(2_000);
  cluster.hasController = false;
  for (let count = 0; count < 3; count++) void rejection(producer.send(record));
  await cluster.time.advance(1_000);
  const error = await cluster.run(rejection(producer.send({ topic: 'unheard' })), 2_500);
  expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
  expect(error.message).toContain('unheard');
});

it('a record that is late behind one that was refused tells of that refusal, and not of its sequence', async () => {
  cluster = new FakeCluster();
  const [partition] = cluster.createTopic('orders').partitions;
  const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 2_000 });
  await cluster.run(producer.send(record));
  const round = ['NOT_ENOUGH_REPLICAS', 'OUT_OF_ORDER_SEQUENCE'] as const;
  partition?.produceErrors.push(...Array.from({ length: 100 }, () => round).flat());
  const sent = [1, 2].map(() => rejection(producer.sendBatch([record], { atomic: true })));
  const errors = await cluster.run(Promise.all(sent), 2_500);
  expect(errors.map(({ facts }) => facts['lastCode'])).toEqual([round[0], round[0]]);
});

it('a record that is late for want of a leader says so, though the last one was asked', async () => {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 2_000 });
  await cluster.run(producer.send(record));
  cluster.elect(topic, 0, undefined);
  const { facts } = await cluster.run(rejection(producer.send(record)), 2_500);
  expect(facts['lastCode']).toBe('LEADER_NOT_AVAILABLE');
});
