import { afterEach, expect, it, vi } from 'vitest';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { type CompressionName, compressionId } from '../../../proto/records/compression-id.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import type { StoredBatch } from '../support/fake-partition.ts';
import { rejection } from '../support/rejection.ts';

vi.mock('lz4-napi', () => {
  throw new Error('not installed');
});

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** The same records, said to be compressed. */
function packed({ bytes }: StoredBatch, codec: CompressionName): StoredBatch {
  const changed = Buffer.from(bytes);
  changed.writeUInt16BE(compressionId(codec), layout.attributes);
  changed.writeUInt32BE(crc32c(changed.subarray(layout.attributes)), layout.crc);
  const header = readBatchHeader(changed, 0);
  if (header.kind !== 'batch') throw new Error('it is still a batch');
  return { bytes: changed, header };
}

/**
 * Why a run ends. A codec is looked for on the real disk, each time it is missed: virtual time waits
 * for that, or on a busy machine its minutes would be over first.
 */
async function codeOfEnd(running: Promise<unknown>): Promise<string> {
  let isOver = false;
  const ended = rejection(running).finally(() => {
    isOver = true;
  });
  while (!(await cluster.time.runUntil(() => isOver, 100))) await vi.dynamicImportSettled();
  return (await ended).code;
}

it.each([
  ['whose codec is not installed', 'lz4', 'UNSUPPORTED_COMPRESSION'],
  ['that does not unpack', 'gzip', 'CORRUPT_BATCH'],
] as const)('a batch %s ends every run, and is never passed over', async (_, codec, code) => {
  cluster = new FakeCluster();
  const [partition] = cluster.createTopic('orders').partitions;
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (const value of ['1', '2', '3']) await cluster.run(producer.send({ topic: 'orders', value }));
  if (partition !== undefined)
    partition.batches = partition.batches.map((batch, at) =>
      at === 1 ? packed(batch, codec) : batch,
    );
  const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
  const handled: string[] = [];
  for (let run = 0; run < 3; run++) {
    const running = consumer.run((record) => {
      handled.push(record.text());
    });
    expect(await codeOfEnd(running)).toBe(code);
  }
  expect(handled).toEqual(['1']);
  expect(cluster.commits).toEqual([1]);
});
