/** The steps of compaction whose cost a producer controls: decompressing, compressing and hashing keys. */
import { createHash } from 'node:crypto';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import type { RecordSpan } from '../../../proto/records/record-cursor.ts';
import type { BatchInspector } from '../compression/batch-inspector.ts';
import type { CompressionJob } from '../compression/inspection.ts';
import type { ByteRange } from '../core/sip-hash.ts';
import { type Pausable, pauseFor } from './throttled-scan.ts';

const maxShortKeyBytes = 1024;
const digestStepBytes = 1024 * 1024;

/** Decompresses and compresses the batches of one log, on a worker thread unless they are small. */
export class BatchCodec {
  readonly #inspector: BatchInspector;
  readonly #logName: string;

  /** Each log counts as a principal, so that passes that run side by side get a thread each. */
  constructor(inspector: BatchInspector, logName: string) {
    this.#inspector = inspector;
    this.#logName = logName;
  }

  /** Returns the validated records, or undefined if the batch cannot be decoded. */
  *open(bytes: Buffer, header: BatchHeader): Pausable<RecordSpan | undefined> {
    const job = { bytes, header, keepsRecords: true };
    const result =
      this.#inspector.tryInline(job) ??
      (yield* pauseFor(this.#inspector.inspectInWorker(job, this.#logName)));
    if (result.kind === 'valid')
      return { bytes: result.records, from: 0, to: result.records.length };
    // A failed worker must fail the pass. If only the map skipped this batch, its tombstones could
    // later be dropped while the records that they delete remain.
    if (result.code === 'OVERLOADED') throw new HighwaterError(result.code, result.reason);
    return undefined;
  }

  /** Returns undefined for the codec `none`. */
  *compress(job: CompressionJob): Pausable<Buffer | undefined> {
    if (job.compression === 0) return undefined;
    const compressed = this.#inspector.tryCompressInline(job);
    if (compressed !== undefined) return compressed;
    // The caller has just copied the records, and the worker needs another copy.
    yield;
    return yield* pauseFor(this.#inspector.compressInWorker(job, this.#logName));
  }
}

/** Whether a key must pass through `digestKey`. The offset map's own hash is slow and cannot pause. */
export function isLongKey({ from, to }: ByteRange): boolean {
  return to - from > maxShortKeyBytes;
}

/** Returns a stand-in for a long key. It is padded so that it cannot equal a short key. */
export function* digestKey({ bytes, from, to }: ByteRange): Pausable<ByteRange> {
  const hash = createHash('sha256');
  for (let at = from; at < to; at += digestStepBytes) {
    hash.update(bytes.subarray(at, Math.min(to, at + digestStepBytes)));
    yield;
  }
  const padded = Buffer.concat([hash.digest()], maxShortKeyBytes + 1);
  return { bytes: padded, from: 0, to: padded.length };
}
