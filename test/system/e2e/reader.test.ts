import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect, type ReadRecord } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

let cluster: InProcessCluster;
let hw: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 3 });
  hw = await connect({ brokers: cluster.brokers });
});

afterAll(async () => {
  await hw.close();
  await cluster.close();
});

/** Reads the next `count` values without closing the reader. */
async function next(records: AsyncIterator<ReadRecord>, count: number): Promise<string[]> {
  const values: string[] = [];
  while (values.length < count) {
    const step: IteratorResult<ReadRecord, unknown> = await records.next();
    if (step.done === true) break;
    values.push(step.value.text());
  }
  return values;
}

async function createTopic(topic: string): Promise<void> {
  await hw.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
  const producer = hw.producer();
  for (const value of ['0', '1', '2', '3']) await producer.send({ topic, value });
}

describe('Reader on a changing topic', () => {
  it('follows onOutOfRange when its start offset is outside the log', async () => {
    const topic = 'cut';
    await createTopic(topic);
    await hw.admin.deleteRecords({ topic, partition: 0, before: 2n });
    const from = { offset: 0n };
    const strict = hw.reader({ topic, from });
    await expect(next(strict[Symbol.asyncIterator](), 1)).rejects.toMatchObject({
      code: 'OFFSET_OUT_OF_RANGE',
    });
    const early = hw.reader({ topic, from, onOutOfRange: 'earliest' });
    expect(await next(early[Symbol.asyncIterator](), 2)).toEqual(['2', '3']);
    const late = hw.reader({ topic, from: { offset: 99n }, onOutOfRange: 'latest' });
    const awaited = next(late[Symbol.asyncIterator](), 1);
    const sending = setInterval(() => void hw.producer().send({ topic, value: 'later' }), 50);
    expect(await awaited).toEqual(['later']);
    clearInterval(sending);
  });

  it('reads partitions that are added later from their beginning', async () => {
    const topic = 'grown';
    await createTopic(topic);
    const records = hw.reader({ topic })[Symbol.asyncIterator]();
    expect(await next(records, 4)).toEqual(['0', '1', '2', '3']);
    await hw.admin.addPartitions(topic, 3);
    const producer = hw.producer();
    for (const partition of [1, 2])
      await producer.send({ topic, partition, value: `in ${partition}` });
    expect((await next(records, 2)).sort()).toEqual(['in 1', 'in 2']);
  });
});
