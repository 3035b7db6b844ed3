import { inspect } from 'node:util';
import { describe, expect, expectTypeOf, it } from 'vitest';
import { z } from 'zod';
import { codecs, defineTopic, type RecordFor } from '../../../client/index.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, readAll } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

const orders = defineTopic({
  name: 'orders',
  key: z.string(),
  value: z.object({ count: z.number().positive().default(1) }),
});
const notes = defineTopic({ name: 'notes', value: codecs.nullable(codecs.string()) });
const billing = { group: 'billing', topics: [orders], from: 'earliest' } as const;

async function take<Item>(count: number, records: AsyncIterable<Item>): Promise<Item[]> {
  const taken: Item[] = [];
  for await (const record of records) if (taken.push(record) === count) break;
  return taken;
}

describe('defineTopic', () => {
  it.each([
    [{ name: 'a b', value: z.string() }, /name 'a b': expected/],
    [{ name: 'a' }, /value undefined: expected a Standard Schema, or a codec/],
    [{ name: 'a', key: 'string', value: z.string() }, /key 'string': expected a Standard Schema/],
    [{ name: 'a', valeu: z.string() }, /unknown option "valeu"; expected value/],
  ])('refuses an invalid definition (%#)', (definition, message) => {
    expect(() => defineTopic(definition as never)).toThrow(message);
  });

  it('requires the key and value types of the definition', () => {
    type Accepted = RecordFor<typeof orders | typeof notes>;
    expectTypeOf({ topic: orders, key: 'ann', value: {} }).toExtend<Accepted>();
    expectTypeOf({ topic: orders, value: {} }).not.toExtend<Accepted>();
    expectTypeOf({ topic: orders, key: 'ann', value: { count: 'x' } }).not.toExtend<Accepted>();
    expectTypeOf({ topic: notes, value: { count: 1 } }).not.toExtend<Accepted>();
  });
});

describe('typed topics', () => {
  it('deliver what send, sendBatch and a writer wrote, typed by topic', async () => {
    const { cluster, hw } = await ordersCluster();
    cluster.createTopic('notes');
    const producer = hw.producer();
    await cluster.run(producer.send({ topic: orders, key: 'ann', value: {} }));
    await cluster.run(
      producer.sendBatch([
        { topic: orders, key: 'bob', value: { count: 2 } },
        { topic: notes, value: 'hi' },
      ]),
    );
    await producer.writer().write({ topic: notes, key: 'gone', value: null });
    const consumer = hw.consumer({ ...billing, topics: [orders, notes] });
    const records = await cluster.run(take(4, consumer));
    for (const record of records) {
      if (record.topic === orders.name)
        expectTypeOf(record.value).toEqualTypeOf<{ count: number }>();
      else expectTypeOf(record.value).toEqualTypeOf<string | null>();
    }
    expect(Object.fromEntries(records.map(({ key, value }) => [String(key), value]))).toEqual({
      ann: { count: 1 },
      bob: { count: 2 },
      null: 'hi',
      gone: null,
    });
    const first = records.find(({ key }) => key === 'ann');
    expect(inspect(first)).toContain('value: { count: 1 }');
    expect(JSON.stringify(first)).toContain('"key":"ann","value":{"count":1}');
    await cluster.run(consumer.commit(first));
  });

  it('write nothing from a batch with an invalid value', async () => {
    const { cluster, hw } = await ordersCluster();
    const batch = [1, -1].map((count) => ({ topic: orders, key: 'ann', value: { count } }));
    const error = await rejection(hw.producer().sendBatch(batch));
    expect(error).toMatchObject({
      code: 'SCHEMA_MISMATCH',
      outcome: 'not-written',
      retriable: false,
    });
    expect(error.message).toMatch(/^invalid value for topic "orders": count: .*>0/);
    expect(await cluster.run(readAll(hw, { topic: 'orders', to: 'latest' }))).toEqual([]);
  });

  it('refuse subscriptions whose record type would be ambiguous', async () => {
    const { hw } = await ordersCluster();
    const other = defineTopic({ name: 'orders', value: codecs.bytes() });
    expect(() => hw.consumer({ ...billing, topics: [orders, other] })).toThrow(/two definitions/);
    expect(() => hw.consumer({ ...billing, topicPattern: '.*' })).toThrow(/cannot be combined/);
  });
});

describe('an undecodable record', () => {
  async function withInvalidRecords() {
    const { cluster, hw } = await ordersCluster();
    const values = ['{"count":1}', 'oops', null, '{"count":2}'];
    await cluster.run(
      hw.producer().sendBatch(values.map((value) => ({ topic: 'orders', key: 'ann', value }))),
    );
    return { cluster, hw };
  }

  it('goes to the dead-letter topic unchanged and without retries', async () => {
    const { cluster, hw } = await withInvalidRecords();
    cluster.createTopic('failed');
    const decoded: string[] = [];
    const counting = defineTopic({
      name: 'orders',
      value: {
        ...orders.value,
        decode(bytes: Buffer) {
          decoded.push(bytes.toString());
          return orders.value.decode(bytes);
        },
      },
    });
    const consumer = hw.consumer({ ...billing, topics: [counting] });
    await cluster.run(
      consumer.run(
        ({ value }) => {
          if (value.count === 2) void consumer.close();
        },
        { retry: { retries: 3 }, deadLetter: { topic: 'failed' } },
      ),
    );
    expect(decoded).toEqual(['{"count":1}', 'oops', '{"count":2}']);
    const copy = await cluster.run(nextRecord(hw.reader({ topic: 'failed' })));
    expect(copy.text()).toBe('oops');
    expect(String(copy.header('highwater.dead-letter.error'))).toContain(
      'expected JSON, not a text of 4 characters',
    );
    await expect(orders.decode(copy)).rejects.toMatchObject({ code: 'SCHEMA_MISMATCH' });
  });

  it('ends a loop or run with its position and the remedy, and is redelivered', async () => {
    const { cluster, hw } = await withInvalidRecords();
    const consumer = hw.consumer({ ...billing, autoCommit: true });
    for (const consume of [() => take(2, consumer), () => consumer.run(() => {})]) {
      const error = await cluster.run(rejection(consume()));
      expect(error.message).toMatch(
        /offset 1 of orders\/0: expected JSON, not a text of 4 characters.*onInvalid/,
      );
    }
  });

  it('is reported to onInvalid and skipped', async () => {
    const { cluster, hw } = await withInvalidRecords();
    const skipped: bigint[] = [];
    const onInvalid = (_: unknown, { offset }: { offset: bigint }) => skipped.push(offset);
    for (const source of [
      hw.reader({ topic: orders, onInvalid }),
      hw.consumer({ ...billing, onInvalid }),
    ])
      expect((await cluster.run(take(2, source))).map(({ value }) => value.count)).toEqual([1, 2]);
    expect(skipped).toEqual([1n, 2n, 1n, 2n]);
  });

  it('is not skipped if the codec reports a retriable error', async () => {
    const { cluster, hw } = await withInvalidRecords();
    const outage = Object.assign(new Error('the registry is down'), { retriable: true });
    const topic = defineTopic({
      name: 'orders',
      value: { encode: String, decode: () => Promise.reject(outage) },
    });
    await expect(cluster.run(take(1, hw.reader({ topic, onInvalid: () => {} })))).rejects.toBe(
      outage,
    );
  });
});
