/** `max.message.bytes` is lowered while records wait in the producer, in batches that were within it. */
import { beforeEach, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { FakeCluster, FakeTopic } from '../support/fake-cluster.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;
let hw: Client;
beforeEach(async () => {
  ({ cluster, topic, hw } = await ordersCluster());
});

/** No codec makes it much smaller. */
function value(index: number): string {
  const random = new SeededRandom(index);
  return [index, ...Array.from({ length: 8 }, () => random.uuid())].join(' ');
}
const numbers = Array.from({ length: 20 }, (_, index) => index);

/** What is sent meanwhile gathers, and meets the new limit. */
async function lowerBehind(send: () => void): Promise<void> {
  cluster.hang(1);
  send();
  await cluster.time.advance(10);
  topic.config.set('max.message.bytes', '1024');
  cluster.unhang(1);
}

it.each(['none', 'gzip'] as const)(
  'each record that fits is written in its order, and its receipt names its place (compression %s)',
  async (compression) => {
    const producer = hw.producer({ compression });
    const sends: Promise<bigint>[] = [];
    let group: Promise<unknown> | undefined;
    let flushed: Promise<void> | undefined;
    await lowerBehind(() => {
      for (const index of numbers)
        sends.push(
          producer.send({ topic: 'orders', value: value(index) }).then(({ offset }) => offset),
        );
      group = producer.sendBatch(
        numbers.map((index) => ({ topic: 'orders', value: value(20 + index) })),
      );
      flushed = producer.flush();
    });
    await cluster.run(flushed ?? Promise.resolve());
    const written = [...numbers, ...numbers.map((index) => 20 + index)];
    expect(topic.partitions[0]?.values()).toEqual(written.map(value));
    expect(await cluster.run(Promise.all(sends))).toEqual(numbers.map(BigInt));
    expect(await cluster.run(group ?? Promise.resolve())).toMatchObject({ count: 20 });
    expect(producer.bufferedBytes).toBe(0);
  },
);

it('an atomic batch is refused whole', async () => {
  const producer = hw.producer();
  let failed: Promise<unknown> | undefined;
  await lowerBehind(() => {
    const records = numbers.map((index) => ({ topic: 'orders', value: value(index) }));
    failed = rejection(producer.sendBatch(records, { atomic: true }));
  });
  const refusal = { code: 'RECORD_TOO_LARGE', outcome: 'not-written' };
  expect(await cluster.run(failed ?? Promise.resolve())).toMatchObject(refusal);
  expect(topic.partitions[0]?.values()).toEqual([]);
});

it('a writer whose records lie between those of others is told of each of its own, once', async () => {
  const producer = hw.producer();
  const writer = producer.writer();
  const sends: Promise<bigint>[] = [];
  await lowerBehind(() => {
    for (const index of numbers) {
      const record = { topic: 'orders', value: value(index) };
      if (index % 5 === 2) sends.push(producer.send(record).then(({ offset }) => offset));
      else void writer.write(record);
    }
  });
  expect(await cluster.run(writer.flush())).toEqual({ written: 16, degraded: 0 });
  expect(await cluster.run(Promise.all(sends))).toEqual([2n, 7n, 12n, 17n]);
});

it('a record that fits no more fails alone, and its neighbour is as it was sent, also after a wait for room', async () => {
  const producer = hw.producer({ bufferBytesMax: 10_000 });
  const small = { key: 'k', value: 'v', headers: { h: Buffer.from('1') }, timestamp: 7 };
  let sends: Promise<unknown>[] = [];
  await lowerBehind(() => {
    const large = (bytes: number) =>
      rejection(producer.send({ topic: 'orders', value: Buffer.alloc(bytes) }));
    sends = [large(10_000), large(2_000), producer.send({ topic: 'orders', ...small })];
    small.headers.h.write('2');
  });
  const refusal = { code: 'RECORD_TOO_LARGE', outcome: 'not-written' };
  expect(await cluster.run(Promise.all(sends))).toMatchObject([refusal, refusal, { offset: 0n }]);
  const read = await cluster.run(nextRecord(hw.reader({ topic: 'orders' })));
  expect([read.key?.toString(), read.text(), read.timestamp]).toEqual(['k', 'v', 7]);
  expect(read.headers).toEqual([{ key: 'h', value: Buffer.from('1') }]);
});
