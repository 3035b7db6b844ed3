/** A close, and a flush, meet records wherever these wait. */
import { beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { RecordBacklog } from '../../../client/producer/record-backlog.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

const record = { topic: 'orders', value: 'v' };

it('what waits for an id, a topic or room fails as not written, and nobody waits on', async () => {
  cluster.hasController = false;
  const producer = hw.producer({ bufferBytesMax: 10_000 });
  const writer = producer.writer();
  const sends = [
    producer.send({ topic: 'unheard' }),
    producer.send({ ...record, value: Buffer.alloc(10_000) }),
    producer.send(record),
    producer.sendBatch([record, record]),
  ].map(rejection);
  const waits = [Promise.resolve(writer.write(record)), producer.ready(), producer.flush()];
  await cluster.run(producer.close({ timeoutMs: 100 }), 200);
  sends.push(rejection(producer.sendBatch([record])), rejection(writer.flush()));
  for (const error of await cluster.run(Promise.all(sends), 1))
    expect(error).toMatchObject({ code: 'CLOSED', outcome: 'not-written' });
  await cluster.run(Promise.all(waits), 1);
  cluster.hasController = true;
  await cluster.time.advance(5_000);
  expect(cluster.nextProducer).toBe(1);
});

it.each([
  [['NOT_ENOUGH_REPLICAS'], 'not-written'],
  [['ACK_TIMEOUT'], 'maybe-written'],
] as const)('a record that pauses after %s and further refusals is %s', async (first, outcome) => {
  topic.partitions[0]?.produceErrors.push(...first, ...Array<'LEASE_LOST'>(20).fill('LEASE_LOST'));
  const producer = hw.producer();
  const sent = rejection(producer.send(record));
  await cluster.run(producer.close({ timeoutMs: 500 }));
  expect(await sent).toMatchObject({ code: 'CLOSED', outcome });
  // The pauses grow, and are ended by nothing but their time.
  const attempts = 21 - (topic.partitions[0]?.produceErrors.length ?? 0);
  expect(attempts).toBeGreaterThan(3);
  expect(attempts).toBeLessThan(15);
});

it('a close takes no more records, and sees those that it has through a failover', async () => {
  const producer = hw.producer();
  await cluster.run(producer.send(record));
  cluster.hang(1);
  const sent = producer.send(record);
  const closed = producer.close();
  expect(await rejection(producer.send(record))).toMatchObject({ code: 'CLOSED' });
  await cluster.time.advance(1_000);
  cluster.elect(topic, 0, 2);
  await cluster.run(closed, 3_000);
  expect(await sent).toMatchObject({ offset: 1n });
});

it('a close that gives up leaves the connection to other producers', async () => {
  for (const partition of topic.partitions) partition.isAckHeld = true;
  const others = hw.producer({ idempotent: false }).send(record);
  const producer = hw.producer();
  const given = rejection(producer.send(record));
  await cluster.run(producer.close({ timeoutMs: 100 }));
  await cluster.time.advance(10);
  topic.partitions[0]?.releaseAcks();
  expect(await given).toMatchObject({ code: 'CLOSED', outcome: 'maybe-written' });
  expect(await cluster.run(others)).toMatchObject({ isAcknowledged: true });
});

it('a flush waits for a record whose topic becomes known in the same moment', async () => {
  const line = new RecordBacklog();
  const callbacks = {
    validate: () => undefined,
    onAppended: () => undefined,
    onFailed: () => undefined,
  };
  const send = { ...callbacks, acks: 'all' as const, records: [record], deadlineMs: 1, wallMs: 0 };
  line.parkForLookup(record, { send, next: 0, bytes: 0 });
  const passed = line.flush().then(() => line.isEmpty);
  line.completeLookup(record, undefined);
  await cluster.time.advance(1);
  line.shift();
  expect(await passed).toBe(true);
});
