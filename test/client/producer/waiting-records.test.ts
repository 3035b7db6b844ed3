import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

const bufferBytesMax = 64 * 1024;

/** A producer whose memory is full as long as acknowledgements are held. */
async function open() {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer({ bufferBytesMax });
  const fill = () => {
    for (const partition of topic.partitions) partition.isAckHeld = true;
    return producer.send({ topic: 'orders', value: Buffer.alloc(bufferBytesMax) });
  };
  const makeRoom = (): void => {
    for (const partition of topic.partitions) partition.releaseAcks();
  };
  return { producer, partition: topic.partitions[0], fill, makeRoom };
}

it('a record for a partition that there is not leaves no trace of having waited for room', async () => {
  const { producer, fill, makeRoom } = await open();
  for (let round = 0; round < 4; round++) {
    const filling = fill();
    await cluster.time.advance(200);
    const wrong = { topic: 'orders', partition: 7, value: Buffer.alloc(bufferBytesMax / 2) };
    const refused = rejection(producer.send(wrong));
    makeRoom();
    expect((await cluster.run(refused)).code).toBe('UNKNOWN_PARTITION');
    await cluster.run(filling);
  }
});

it.each([{ atomic: true }, { atomic: false }])(
  'a batch that waits for room is given up with its signal: %o',
  async ({ atomic }) => {
    const { producer, fill, makeRoom } = await open();
    const filling = fill();
    await cluster.time.advance(200);
    const stop = new AbortController();
    const records = [1, 2].map(() => ({ topic: 'orders', value: 'v' }));
    const sent = rejection(producer.sendBatch(records, { atomic, signal: stop.signal }));
    await cluster.time.advance(100);
    stop.abort();
    const error = await cluster.run(sent, 100);
    expect(error.code).toBe('CANCELLED');
    expect(error.outcome).toBe('not-written');
    makeRoom();
    await cluster.run(filling);
  },
);

it('a record that waits for room is given up with its signal, and is not written', async () => {
  const { producer, partition, fill, makeRoom } = await open();
  const filling = fill();
  await cluster.time.advance(200);
  const stop = new AbortController();
  const sent = rejection(producer.send({ topic: 'orders' }, { signal: stop.signal }));
  stop.abort();
  expect(await cluster.run(sent, 100)).toMatchObject({ code: 'CANCELLED', outcome: 'not-written' });
  makeRoom();
  await cluster.run(Promise.all([filling, producer.flush()]));
  expect(partition?.values()).toHaveLength(1);
});

it('an atomic batch that waits for room is not overtaken', async () => {
  const { producer, partition, fill, makeRoom } = await open();
  const filling = fill();
  await cluster.time.advance(200);
  void producer.sendBatch([{ topic: 'orders', value: '1' }], { atomic: true });
  void producer.send({ topic: 'orders', value: '2' });
  makeRoom();
  await cluster.run(Promise.all([filling, producer.flush()]));
  expect(partition?.values().slice(1)).toEqual(['1', '2']);
});

it('an atomic batch under way is given up with its signal, and may be written', async () => {
  const { producer, fill, makeRoom } = await open();
  const stop = new AbortController();
  const filling = fill();
  await cluster.time.advance(200);
  makeRoom();
  await cluster.run(filling);
  cluster.hang(1);
  const records = [{ topic: 'orders', value: 'v' }];
  const sent = rejection(producer.sendBatch(records, { atomic: true, signal: stop.signal }));
  await cluster.time.advance(100);
  stop.abort();
  expect(await cluster.run(sent, 100)).toMatchObject({
    code: 'CANCELLED',
    outcome: 'maybe-written',
  });
  cluster.unhang(1);
});

it('who waits for a stronger level is given up at once with its signal', async () => {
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

it('a first batch larger than the memory, to a topic not heard of yet, is written', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  const producer = hw.producer({ bufferBytesMax });
  const records = Array.from({ length: 64 }, () => ({ topic: 'new', value: Buffer.alloc(4_096) }));
  const sent = producer.sendBatch(records);
  cluster.createTopic('new');
  expect(await cluster.run(sent)).toMatchObject({ count: 64 });
});

it('a flush waits for a record that waited for room before anybody asked for its topic', async () => {
  const { producer, fill, makeRoom } = await open();
  const filling = fill();
  await cluster.time.advance(200);
  let isWritten = false;
  const sent = producer.send({ topic: 'new', value: 'v' }).then(() => {
    isWritten = true;
  });
  const flushed = producer.flush();
  makeRoom();
  await cluster.run(filling);
  cluster.createTopic('new');
  await cluster.run(flushed);
  expect(isWritten).toBe(true);
  await cluster.run(sent);
});

it('a record does not wait for room that compression has made', async () => {
  cluster = new FakeCluster();
  const [held] = cluster.createTopic('orders', 2).partitions;
  const hw = await cluster.connect();
  const producer = hw.producer({ bufferBytesMax, compression: 'gzip' });
  if (held !== undefined) held.isAckHeld = true;
  const value = Buffer.alloc(bufferBytesMax);
  const first = producer.send({ topic: 'orders', partition: 0, value });
  await cluster.run(producer.send({ topic: 'orders', partition: 1, value: 'v' }), 1_000);
  held?.releaseAcks();
  await cluster.run(first);
});

it('a record that waits is the one that was sent, at the time when it was', async () => {
  const { producer, partition, fill, makeRoom } = await open();
  const filling = fill();
  await cluster.time.advance(200);
  const sentMs = Math.floor(cluster.clientClock.wall());
  const value = Buffer.from('first');
  const sent = [producer.send({ topic: 'orders', value })];
  value.write('other');
  sent.push(producer.send({ topic: 'orders', value }));
  await cluster.time.advance(10_000);
  makeRoom();
  await cluster.run(Promise.all([filling, ...sent]));
  expect(partition?.values().slice(1)).toEqual(['first', 'other']);
  expect(partition?.batches.at(-1)?.header.maxTimestamp).toBe(sentMs);
});

it('who asks for room, or writes in bulk, is never refused, also while a topic is looked for', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  const record = { topic: 'new', value: Buffer.alloc(1_000) };
  const sender = hw.producer({ bufferBytesMax });
  const writer = hw.producer({ bufferBytesMax }).writer();
  cluster.clientClock.after(500, () => void cluster.createTopic('new'));
  const sendAll = async (): Promise<unknown> => {
    const sent: Promise<unknown>[] = [];
    for (let count = 0; count < 100; count++) {
      await sender.ready();
      sent.push(sender.send(record));
    }
    return Promise.all(sent);
  };
  await cluster.run(sendAll());
  const other = { ...record, topic: 'newer' };
  cluster.clientClock.after(500, () => void cluster.createTopic('newer'));
  const writeAll = async (): Promise<unknown> => {
    for (let count = 0; count < 100; count++) await writer.write(other);
    return writer.flush();
  };
  expect(await cluster.run(writeAll())).toMatchObject({ written: 100 });
});
