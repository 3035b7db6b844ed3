/** Prepares a backup's batches for a new log, in which every record keeps its offset. */

import { maxRestoredBatches } from '../../../proto/model/cluster/restore.ts';
import {
  type BatchHeader,
  batchHeaders,
  setAttributes,
} from '../../../proto/records/batch-header.ts';
import { attributeBits, layout } from '../../../proto/records/batch-layout.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { writeInt64 } from '../../../proto/records/int64.ts';

const requestBytes = 2 * 1024 * 1024;
/** Well within the 32 bits that a batch has for its offset deltas. */
const maxGapOffsets = 2 ** 30;

/** Turns archived batches into requests that continue a log without a gap or an overlap. */
export class Replay {
  #next: number;

  /** Offsets below `logEnd` have been restored already. */
  constructor(logEnd: number) {
    this.#next = logEnd;
  }

  /** Covers exactly the offsets below `end`. Those that `buffers` lack get no records. */
  *requests(buffers: readonly Buffer[], end: number): Generator<Buffer> {
    const pending: Buffer[] = [];
    let bytes = 0;
    for (const batch of this.#batches(buffers, end)) {
      bytes += batch.length;
      if (pending.push(batch) < maxRestoredBatches && bytes < requestBytes) continue;
      yield Buffer.concat(pending.splice(0));
      bytes = 0;
    }
    if (pending.length > 0) yield Buffer.concat(pending);
  }

  *#batches(buffers: readonly Buffer[], end: number): Generator<Buffer> {
    for (const buffer of buffers)
      for (const header of batchHeaders(buffer)) {
        if (header.recordCount === 0 || header.lastOffset < this.#next || header.baseOffset >= end)
          continue;
        yield* this.#gapUpTo(header.baseOffset);
        this.#next = header.lastOffset + 1;
        yield withoutProducer(buffer, header);
      }
    yield* this.#gapUpTo(end);
  }

  *#gapUpTo(end: number): Generator<Buffer> {
    while (this.#next < end) {
      const baseOffset = this.#next;
      this.#next = Math.min(end, baseOffset + maxGapOffsets);
      yield emptyBatch({
        baseOffset,
        lastOffset: this.#next - 1,
        leaderEpoch: -1,
        maxTimestamp: -1,
      });
    }
  }
}

/**
 * Copies a batch without its producer ID, sequence and transactional flag. The new cluster may reuse
 * that ID, and would treat the new producer's batches as duplicates.
 */
function withoutProducer(buffer: Buffer, { at, byteLength, attributes }: BatchHeader): Buffer {
  const batch = Buffer.from(buffer.subarray(at, at + byteLength));
  writeInt64(batch, -1, layout.producerId);
  batch.writeInt16BE(-1, layout.producerEpoch);
  batch.writeInt32BE(-1, layout.baseSequence);
  return setAttributes(batch, attributes & ~attributeBits.transactional);
}
