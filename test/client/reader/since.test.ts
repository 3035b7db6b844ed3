/** Readers that begin at a time. */
import { afterEach, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** A topic with a record of each of these times, and what a reader from a time gets. */
async function withTimes(...times: readonly number[]) {
  cluster = new FakeCluster();
  const topic = cluster.createTopic('orders');
  const [partition] = topic.partitions;
  const hw = await cluster.connect();
  const producer = hw.producer();
  const write = (timestamp: number, to = 0) =>
    cluster.run(
      producer.send({ topic: 'orders', partition: to, value: String(timestamp), timestamp }),
    );
  for (const time of times) await write(time);
  const readSince = (timestamp: number): string[] => {
    const texts: string[] = [];
    void (async () => {
      for await (const record of hw.reader({ topic: 'orders', from: { timestamp } }))
        texts.push(record.text());
    })();
    return texts;
  };
  return { topic, partition, write, readSince };
}

it('skip nothing that is written while they ask where that is', async () => {
  const { write, readSince } = await withTimes(100);
  const texts = readSince(200);
  await cluster.time.runUntil(() => cluster.brokers.get(nodeId(1))?.offsetCalls === 1, 1_000);
  await write(300);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(['300']);
});

it('pass over older records also where compaction took the one that was found', async () => {
  const { partition, readSince } = await withTimes(100, 50, 200, 60);
  const bytes = emptyBatch({ baseOffset: 0, lastOffset: 0, leaderEpoch: 1, maxTimestamp: 100 });
  const header = readBatchHeader(bytes, 0);
  if (header.kind === 'batch') partition?.batches.splice(0, 1, { bytes, header });
  const texts = readSince(90);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(['200', '60']);
});

it('wait for a time that no record has yet', async () => {
  const { write, readSince } = await withTimes(100);
  const texts = readSince(200);
  await cluster.time.advance(1_000);
  for (const time of [150, 200, 160]) await write(time);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(['200', '160']);
});

it('do so also in a partition that is added meanwhile', async () => {
  const { topic, write, readSince } = await withTimes();
  const texts = readSince(200);
  await cluster.time.advance(1_000);
  cluster.grow(topic, 2);
  await cluster.time.advance(1_000);
  for (const time of [150, 200]) await write(time, 1);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(['200']);
});
