import type { Client } from '../../../client/client.ts';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import type { FakeCluster } from './fake-cluster.ts';

/** Reads a bounded reader to its end. */
export async function readAll(hw: Client, options: ReaderOptions): Promise<ReadRecord[]> {
  const records = await Array.fromAsync(hw.reader(options));
  return records;
}

/** Collects in the background, for readers that do not end. */
export function collect(
  hw: Client,
  options: ReaderOptions,
): { texts: string[]; failed: Promise<void> } {
  const texts: string[] = [];
  const failed = (async () => {
    for await (const record of hw.reader(options)) texts.push(record.text());
  })();
  failed.catch(() => {});
  return { texts, failed };
}

/** Creates the topic `orders`, writes `count` numbered records and returns the client. */
export async function withRecords(
  cluster: FakeCluster,
  count: number,
  partitions = 1,
): Promise<Client> {
  cluster.createTopic('orders', partitions);
  const hw = await cluster.connect();
  await writeRecords({ cluster, hw }, 0, count, partitions);
  return hw;
}

/** Writes numbered records to `orders` in batches of ten. */
export async function writeRecords(
  { cluster, hw }: { readonly cluster: FakeCluster; readonly hw: Client },
  from: number,
  to: number,
  partitions = 1,
): Promise<void> {
  const producer = hw.producer();
  for (let at = from; at < to; at += 10) {
    const records = Array.from({ length: Math.min(10, to - at) }, (_, n) => ({
      topic: 'orders',
      partition: (at / 10) % partitions,
      key: `k${at + n}`,
      value: String(at + n),
      headers: { n: String(at + n) },
      timestamp: 1_000 + at + n,
    }));
    await cluster.run(producer.sendBatch(records));
  }
  await cluster.run(producer.close());
}

/** The values that `writeRecords` writes for a range. */
export const numbers = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, n) => String(from + n));

/** Takes one record from an iterator, or from a new iteration of a consumer or reader. */
export async function nextRecord(
  records: AsyncIterable<ReadRecord> | AsyncIterator<ReadRecord>,
): Promise<ReadRecord> {
  const loop = Symbol.asyncIterator in records ? records[Symbol.asyncIterator]() : records;
  const step = await loop.next();
  if (step.done === true) throw new Error('the loop ended');
  return step.value;
}

/** Reads a bounded reader to its end and returns the values as strings. */
export async function valuesOf(records: AsyncIterable<ReadRecord>): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of records) values.push(String(value));
  return values;
}
