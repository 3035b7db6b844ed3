import { afterEach, describe, expect, it, vi } from 'vitest';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { type CompressionName, compressionId } from '../../../proto/records/compression-id.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import type { StoredBatch } from '../support/fake-partition.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

vi.mock('lz4-napi', () => {
  throw new Error('not installed');
});

afterEach(() => cluster.close());

/** Sets a batch's compression attribute without compressing it. */
function markCompressed({ bytes }: StoredBatch, codec: CompressionName): StoredBatch {
  const changed = Buffer.from(bytes);
  changed.writeUInt16BE(compressionId(codec), layout.attributes);
  changed.writeUInt32BE(crc32c(changed.subarray(layout.attributes)), layout.crc);
  const header = readBatchHeader(changed, 0);
  if (header.kind !== 'batch') throw new Error('expected a valid batch');
  return { bytes: changed, header };
}

/**
 * Returns the run's error code. Virtual time waits for the codec import, which uses the real disk
 * and could otherwise lose the race against timeouts on a busy machine.
 */
async function failureCode(running: Promise<unknown>): Promise<string> {
  let isSettled = false;
  const ended = rejection(running).finally(() => {
    isSettled = true;
  });
  while (!(await cluster.time.runUntil(() => isSettled, 100))) await vi.dynamicImportSettled();
  return (await ended).code;
}

describe('a consumer with an unreadable batch', () => {
  it.each([
    ['whose codec is not installed', 'lz4', 'UNSUPPORTED_COMPRESSION'],
    ['that fails to decompress', 'gzip', 'CORRUPT_BATCH'],
  ] as const)('fails every run() call rather than skipping a batch %s', async (_, codec, code) => {
    cluster = new FakeCluster();
    const [partition] = cluster.createTopic('orders').partitions;
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (const value of ['1', '2', '3'])
      await cluster.run(producer.send({ topic: 'orders', value }));
    if (partition !== undefined)
      partition.batches = partition.batches.map((batch, at) =>
        at === 1 ? markCompressed(batch, codec) : batch,
      );
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    for (let run = 0; run < 3; run++) {
      const running = consumer.run((record) => {
        handled.push(record.text());
      });
      expect(await failureCode(running)).toBe(code);
    }
    expect(handled).toEqual(['1']);
    expect(cluster.commits).toEqual([1]);
  });
});
