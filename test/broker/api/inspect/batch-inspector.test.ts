import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { BatchInspector } from '../../../../broker/api/inspect/batch-inspector.ts';
import type { InspectionJob } from '../../../../broker/api/inspect/inspection.ts';
import { InspectionThread } from '../../../../broker/api/inspect/node/inspection-thread.ts';
import { unsequenced } from '../../../../proto/records/batch-builder.ts';
import { type BatchHeader, readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../../../proto/records/batch-layout.ts';
import { findCodec, loadCompression } from '../../../../proto/records/compression/codecs.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { compressionId } from '../../../../proto/records/compression-id.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { yieldToEventLoop } from '../../../../proto/runtime/time-slicing.ts';
import { batchOfSize } from '../../../proto/records/records.ts';

function jobOf(valueBytes: number, codec = gzipCodec): InspectionJob {
  const bytes = batchOfSize(valueBytes, { ...unsequenced, codec });
  return { bytes, header: readBatchHeader(bytes, 0) as BatchHeader, keepsRecords: true };
}

describe('BatchInspector', () => {
  const inspector = new BatchInspector(nodeClock, new InspectionThread());

  it('opens small batches at once, up to an allowance per tick', async () => {
    const job = jobOf(100_000);
    const results = Array.from({ length: 50 }, () => inspector.tryInline(job)?.kind);
    expect([results[0], results[49]]).toEqual(['valid', undefined]);
    await yieldToEventLoop(nodeClock);
    expect(inspector.tryInline(job)?.kind).toBe('valid');
  });

  it.each(['gzip', 'snappy', 'lz4', 'zstd'] as const)(
    'leaves a large %s batch to the worker',
    async (name) => {
      await loadCompression(name);
      const job = jobOf(1e6, findCodec(compressionId(name)));
      expect(inspector.tryInline(job)).toBeUndefined();
      const result = await inspector.inspect(job);
      expect(
        result.kind === 'valid' &&
          result.records.equals(batchOfSize(1e6).subarray(batchHeaderBytes)),
      ).toBe(true);
    },
  );

  it('rejects a decompression bomb', async () => {
    const member = gzipSync(Buffer.alloc(2 ** 20));
    const compress = () => Buffer.concat(Array.from({ length: 100 }, () => member));
    expect(await inspector.inspect(jobOf(1e6, { ...gzipCodec, compress }))).toMatchObject({
      code: 'RECORD_TOO_LARGE',
    });
  });
});
