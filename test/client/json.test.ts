import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from 'vitest';
import type { Client } from '../../client/client.ts';
import type { Reader } from '../../client/reader/reader.ts';
import type { ReadRecord } from '../../client/records/read-record.ts';
import { FakeCluster } from './support/fake-cluster.ts';
import { readAll } from './support/records.ts';

let cluster: FakeCluster;

afterEach(() => cluster?.close());

async function firstRecord(reader: Reader): Promise<ReadRecord | undefined> {
  for await (const record of reader) return record;
  return undefined;
}

async function connected(): Promise<Client> {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 1);
  return cluster.connect();
}

describe('serializing client results', () => {
  it('includes the offset when a receipt or record is inspected or stringified', async () => {
    const hw = await connected();
    const receipt = await cluster.run(hw.producer().send({ topic: 'orders', value: 'x' }));
    expect(inspect(receipt)).toMatch(/offset: 0n[\s\S]*acks: 'all'/);
    expect(JSON.parse(JSON.stringify(receipt))).toMatchObject({ topic: 'orders', offset: '0' });
    const record = await cluster.run(firstRecord(hw.reader({ topic: 'orders' })));
    expect(inspect(record)).toMatch(/offset: 0n/);
    expect(JSON.parse(JSON.stringify(record))).toMatchObject({ topic: 'orders', offset: '0' });
  });

  it('shows the bytes of a record as text where possible, and parses JSON values', async () => {
    const hw = await connected();
    await cluster.run(
      hw.producer().sendBatch([
        { topic: 'orders', key: Buffer.of(0xff), value: '[1]', headers: { source: 'web' } },
        { topic: 'orders', value: 'oops' },
      ]),
    );
    const [valid, invalid] = await cluster.run(readAll(hw, { topic: 'orders', to: 'latest' }));
    expect(inspect(valid)).toMatch(/<Buffer ff>.*value: '\[1]'.*'web'/s);
    expect(valid?.toJSON()).toMatchObject({ key: { base64: '/w==' }, value: '[1]' });
    expect(valid?.json()).toEqual([1]);
    expect(() => invalid?.json()).toThrow("offset 1 of orders/0: expected JSON, not 'oops'");
  });

  it('writes the offsets of sendBatch, barrier and reset results as JSON strings', async () => {
    const hw = await connected();
    const producer = hw.producer();
    const results = await cluster.run(
      Promise.all([
        producer.sendBatch([{ topic: 'orders', value: 'x' }]),
        producer.barrier({ acks: 'all' }),
        hw.groups.reset('billing', { topic: 'orders', to: 'earliest' }),
      ]),
    );
    expect(JSON.parse(JSON.stringify(results))).toMatchObject([
      { ranges: [{ baseOffset: '0', count: 1 }] },
      [{ endOffset: '1' }],
      [{ to: '0' }],
    ]);
  });

  it("keeps a record's offset through structuredClone", async () => {
    const hw = await connected();
    await cluster.run(hw.producer().send({ topic: 'orders', value: 'x' }));
    const record = await cluster.run(firstRecord(hw.reader({ topic: 'orders' })));
    expect(structuredClone(record)).toMatchObject({ topic: 'orders', offset: 0n });
  });
});
