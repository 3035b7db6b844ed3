/** Pre-built record batches with random payloads. Their offsets are stamped in place. */
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import { stampBatch } from '../../proto/records/batch-header.ts';
import { batchHeaderBytes, layout, minRecordBytes } from '../../proto/records/batch-layout.ts';
import { randomPayloads } from '../harness/payload.ts';

/** Larger than the log's cache, so that a buffer is not restamped while it can still be read. */
const poolBytes = 160e6;

/** A ring of well-formed batches of one record each. */
export class BatchPool {
  /** Reused across rounds, because a new pool would consume the pages warmed for the files. */
  static #last: { readonly batchBytes: number; readonly pool: BatchPool } | undefined;
  readonly #batches: Buffer[];

  /**
   * Returns the pool for a batch size and touches every batch. The log forks a process for its
   * lock, and after a fork the first write to each page costs about 2 µs.
   */
  static of(batchBytes: number): BatchPool {
    if (BatchPool.#last?.batchBytes !== batchBytes) {
      BatchPool.#last = undefined; // Let the old pool be collected first.
      BatchPool.#last = { batchBytes, pool: new BatchPool(batchBytes) };
    }
    const { pool } = BatchPool.#last;
    for (let at = 0; at < pool.#batches.length; at++) pool.at(at);
    return pool;
  }

  private constructor(batchBytes: number) {
    const count = Math.max(4, Math.min(Math.ceil(poolBytes / batchBytes), 40_000));
    this.#batches = randomPayloads(count, batchBytes).map(frameAsBatch);
  }

  /** Returns the batch for `baseOffset`, stamped with that offset. */
  at(baseOffset: number): Buffer {
    const bytes = this.#slot(baseOffset);
    stampBatch(bytes, 0, { baseOffset: offset(baseOffset), leaderEpoch: leaderEpoch(1) });
    return bytes;
  }

  /** Returns a batch's CRC without restamping it, since the log may still hold the buffer. */
  crcAt(baseOffset: number): number {
    return this.#slot(baseOffset).readUInt32BE(layout.crc);
  }

  #slot(baseOffset: number): Buffer {
    const bytes = this.#batches[baseOffset % this.#batches.length];
    if (bytes === undefined) throw new Error('batch pool index is out of range');
    return bytes;
  }
}

/** Turns random bytes into a batch of the same size, with most of them as its record's value. */
function frameAsBatch(bytes: Buffer): Buffer {
  for (let overhead = batchHeaderBytes + minRecordBytes; overhead <= bytes.length; overhead++) {
    const builder = new BatchBuilder({ maxBytes: 2 * bytes.length, expectedBytes: bytes.length });
    builder.append(Date.now(), null, bytes.subarray(overhead), []);
    const batch = builder.seal();
    if (batch.length === bytes.length) return bytes.fill(batch);
    if (batch.length < bytes.length) break;
  }
  throw new Error(`no batch of one record has exactly ${bytes.length} bytes`);
}
