/** Worker process that runs the codec named by its first argument. */

import { layout } from '../../proto/records/batch-layout.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { serveWorker } from '../harness/worker.ts';
import type { CodecContender, SampleRecord } from './contenders.ts';
import { kafkajsContender, oursContender, platformaticContender } from './contenders.ts';

export interface PrepareRequest {
  readonly kind: 'prepare';
  readonly records: readonly SampleRecord[];
}

export interface MeasureRequest {
  readonly kind: 'encode' | 'decode';
  readonly millis: number;
}

export interface CodecResponse {
  readonly recordsPerS: number;
  /** Checksum of the encoded bytes or decoded records. Must match across contenders. */
  readonly checksum: number;
}

const contender = await makeContender(process.argv[2] ?? '');
let recordCount = 0;
let batch: Buffer = Buffer.alloc(0);

serveWorker(async (request: PrepareRequest | MeasureRequest): Promise<CodecResponse> => {
  switch (request.kind) {
    case 'prepare':
      contender.prepare(request.records);
      recordCount = request.records.length;
      batch = await contender.encode();
      return { recordsPerS: 0, checksum: checksumOf(batch) };
    case 'encode':
      return measure(request.millis, async () => {
        const written = await contender.encode();
        return written.readUInt32BE(layout.crc);
      });
    case 'decode':
      return measure(request.millis, () => contender.decode(batch));
  }
});

/** Repeats `once` for `millis` ms. Every repetition must return the same checksum. */
async function measure(
  millis: number,
  once: () => number | Promise<number>,
): Promise<CodecResponse> {
  globalThis.gc?.();
  const checksum = await once();
  const started = performance.now();
  let elapsed = 0;
  let repetitions = 0;
  while (elapsed < millis) {
    const again = await once();
    if (again !== checksum)
      throw new Error(`checksum changed between repetitions: ${checksum}, then ${again}`);
    repetitions++;
    elapsed = performance.now() - started;
  }
  return { recordsPerS: (repetitions * recordCount * 1000) / elapsed, checksum };
}

/** Checksums a batch from its CRC field on, which skips the fields that a leader assigns. */
function checksumOf(bytes: Buffer): number {
  return crc32c(bytes.subarray(layout.crc));
}

async function makeContender(name: string): Promise<CodecContender> {
  switch (name) {
    case 'ours':
      return oursContender();
    case 'ours-without-crc':
      return oursContender(false);
    case 'kafkajs':
      return kafkajsContender();
    case 'platformatic':
      return platformaticContender();
    default:
      throw new Error(`unknown codec contender "${name}"`);
  }
}
