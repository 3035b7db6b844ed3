import { randomBytes } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { BatchInspector } from '../../../../broker/storage/compression/batch-inspector.ts';
import {
  type InspectionJob,
  inspectBatch,
} from '../../../../broker/storage/compression/inspection.ts';
import { InspectionThreads } from '../../../../broker/storage/compression/node/inspection-threads.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { BatchBuilder, unsequenced } from '../../../../proto/records/batch-builder.ts';
import { type BatchHeader, readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../../../proto/records/batch-layout.ts';
import { findCodec, loadCompression } from '../../../../proto/records/compression/codecs.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { compressionId } from '../../../../proto/records/compression-id.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { endOfTick } from '../../../../proto/runtime/tick.ts';
import { batchOfSize } from '../../../proto/records/records.ts';

function jobOf(valueBytes: number, codec = gzipCodec): InspectionJob {
  const bytes = batchOfSize(valueBytes, { ...unsequenced, codec });
  return { bytes, header: readBatchHeader(bytes, 0) as BatchHeader, keepsRecords: true };
}

describe('BatchInspector', () => {
  const threads = new InspectionThreads();
  const inspector = new BatchInspector(nodeClock, threads);

  it('opens small batches at once, up to an allowance per tick', async () => {
    const job = jobOf(100_000);
    const results = Array.from({ length: 50 }, () => inspector.tryInline(job)?.kind);
    expect([results[0], results[49]]).toEqual(['valid', undefined]);
    await endOfTick(nodeClock);
    expect(inspector.tryInline(job)?.kind).toBe('valid');
  });

  it.each(['gzip', 'snappy', 'lz4', 'zstd'] as const)(
    'leaves a large %s batch to the worker',
    async (name) => {
      await loadCompression(name);
      const job = jobOf(1e6, findCodec(compressionId(name)));
      expect(inspector.tryInline(job)).toBeUndefined();
      const result = await inspector.inspect(job, 'anna');
      expect(
        result.kind === 'valid' &&
          result.records.equals(batchOfSize(1e6).subarray(batchHeaderBytes)),
      ).toBe(true);
    },
  );

  it.each(['gzip', 'zstd'] as const)(
    'leaves no garbage of the %s records that it only checks',
    async (name) => {
      await loadCompression(name);
      const records = Buffer.concat([randomBytes(100_000), Buffer.alloc(300_000)]);
      const builder = new BatchBuilder({ maxBytes: 1e6 });
      builder.append(5, null, records, []);
      const bytes = builder.seal({ ...unsequenced, codec: findCodec(compressionId(name)) });
      const job = { bytes, header: readBatchHeader(bytes, 0) as BatchHeader };
      const find = { offset: offset(0), timestamp: 0 };
      const before = process.memoryUsage().arrayBuffers;
      for (let round = 0; round < 20; round++)
        expect(inspectBatch({ ...job, find })).toMatchObject({ found: { timestamp: 5 } });
      expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(2 * records.length);
    },
  );

  it("leaves other buffers intact after checking records that fit Node's buffer pool", () => {
    const neighbours = [1_000, 3_000, 20_000].map((size) => {
      const job = { ...jobOf(size), keepsRecords: false };
      const neighbour = Buffer.from('intact');
      expect(inspectBatch(job).kind).toBe('valid');
      return neighbour;
    });
    expect(neighbours.map(String)).toEqual(['intact', 'intact', 'intact']);
  });

  it('rejects a decompression bomb', async () => {
    const member = gzipSync(Buffer.alloc(2 ** 20));
    const compress = () => Buffer.concat(Array.from({ length: 100 }, () => member));
    expect(await inspector.inspect(jobOf(1e6, { ...gzipCodec, compress }), 'anna')).toMatchObject({
      code: 'RECORD_TOO_LARGE',
    });
  });

  it("does not queue a principal's batch behind the backlog of others", async () => {
    const own = new BatchInspector(nodeClock);
    const job = jobOf(600_000);
    const finished: string[] = [];
    const principals = [...Array<string>(8).fill('shop'), ...Array<string>(8).fill('ads'), 'hr'];
    await Promise.all(
      principals.map((name) => own.inspectInWorker(job, name).then(() => finished.push(name))),
    );
    expect(finished.indexOf('hr')).toBe(2);
  });

  it('spreads a run of uncompressed batches over ticks', async () => {
    const bytes = batchOfSize(1e6);
    const job = { bytes, header: readBatchHeader(bytes, 0) as BatchHeader };
    let opened = 0;
    const inFirstTick = endOfTick(nodeClock).then(() => opened);
    for (; opened < 20; opened++) await inspector.inspect(job, 'anna');
    expect(await inFirstTick).toBeLessThanOrEqual(5);
  });

  it('compresses large records on a thread, also after a job was cancelled', async () => {
    const job = { bytes: Buffer.alloc(1e6, 'ab'), compression: gzipCodec.id };
    expect(inspector.tryCompressInline(job)).toBeUndefined();
    const cancelled = threads.compress(job);
    threads.cancelAll();
    await expect(cancelled).rejects.toThrow('aborted');
    expect(await inspector.compressInWorker(job, 'anna')).toEqual(gzipSync(job.bytes));
  });
});
