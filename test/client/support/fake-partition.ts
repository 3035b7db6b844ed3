import { ProducerState } from '../../../broker/storage/core/producer-state.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import {
  type BatchHeader,
  crcMatches,
  readBatchHeader,
  stampBatch,
} from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';

export interface StoredBatch {
  readonly bytes: Buffer;
  readonly header: BatchHeader;
}

const settings = { expiryMs: Number.MAX_SAFE_INTEGER / 4, maxProducers: 10_000 };

/** A partition's leadership and its log, which all replicas share. */
export class FakePartition {
  leader: NodeId | undefined;
  /** Undefined means every broker. */
  replicas: readonly NodeId[] | undefined;
  /** The target replicas during a reassignment. */
  target: readonly NodeId[] | undefined;
  epoch: LeaderEpoch = leaderEpoch(1);
  batches: StoredBatch[] = [];
  /** Error codes for the next writes, consumed in order. */
  readonly produceErrors: ErrorCode[] = [];
  /** While set, writes are stored and not acknowledged. */
  isAckHeld = false;
  /** While set, receipts say that the leader alone has acknowledged. */
  isFallback = false;
  /** The log start offset. */
  start: Offset = offset(0);
  /** Per-replica overrides of `start`. */
  readonly starts = new Map<NodeId, Offset>();
  /** The high watermark, if it is below the log end offset. */
  watermark: Offset | undefined;
  /** Replicas that have stored everything. */
  replicasStored = 3;
  readonly heldAcks: (() => void)[] = [];
  readonly epochStarts: { readonly epoch: LeaderEpoch; readonly start: Offset }[] = [];
  readonly watchers = new Set<() => void>();
  #producers = new ProducerState(settings);

  get end(): Offset {
    const last = this.batches.at(-1);
    return last === undefined ? offset(0) : offset(last.header.lastOffset + 1);
  }

  /** Appends or deduplicates a batch. Throws the errors that a real leader returns. */
  append(
    bytes: Buffer,
    expectedOffset?: Offset,
  ): { base: Offset; last: Offset; isDuplicate: boolean } {
    const header = readBatchHeader(bytes, 0);
    if (header.kind !== 'batch' || !crcMatches(bytes, header))
      throw new HighwaterError('CORRUPT_BATCH', 'not a whole batch');
    const verdict = this.#producers.check(header);
    if (verdict.kind === 'duplicate') {
      const { baseOffset, endOffset } = verdict;
      return { base: baseOffset, last: offset(endOffset - 1), isDuplicate: true };
    }
    if (verdict.kind === 'rejected') throw new HighwaterError(verdict.code, 'the sequence');
    if (expectedOffset !== undefined && expectedOffset !== this.end)
      throw new HighwaterError('OFFSET_MISMATCH', `the log ends at ${this.end}`);
    const base = this.end;
    const stored = Buffer.from(bytes);
    stampBatch(stored, 0, { baseOffset: base, leaderEpoch: this.epoch });
    const stamped = readBatchHeader(stored, 0);
    if (stamped.kind !== 'batch') throw new Error('a stamped batch is a batch');
    this.#producers.apply(stamped, 0);
    this.batches.push({ bytes: stored, header: stamped });
    if (this.epochStarts.at(-1)?.epoch !== this.epoch)
      this.epochStarts.push({ epoch: this.epoch, start: base });
    for (const watcher of this.watchers) watcher();
    return { base, last: stamped.lastOffset, isDuplicate: false };
  }

  /** Starts a new leader epoch. `lose` truncates that many batches. */
  elect(leader: NodeId | undefined, lose = 0): void {
    this.leader = leader;
    this.epoch = leaderEpoch(this.epoch + 1);
    if (lose === 0) return;
    this.batches = this.batches.slice(0, Math.max(0, this.batches.length - lose));
    this.#producers = new ProducerState(settings);
    for (const { header } of this.batches) this.#producers.apply(header, 0);
  }

  /** Whether the record before `end` was written in `epoch`. */
  holds(end: Offset, epoch: LeaderEpoch): boolean {
    const found = this.batches.find(({ header }) => header.lastOffset >= end - 1);
    return found?.header.leaderEpoch === epoch;
  }

  /** The leader epoch of the record before an offset, or 0. */
  epochBefore(at: Offset): LeaderEpoch {
    const found = this.batches.findLast(({ header }) => header.baseOffset < at);
    return leaderEpoch(found?.header.leaderEpoch ?? 0);
  }

  /** The end offset of `epoch`, if that is below `at`. */
  divergedAt(at: Offset, epoch: LeaderEpoch): Offset | undefined {
    if (epoch >= this.epoch) return undefined;
    const next = this.epochStarts.find((entry) => entry.epoch > epoch && entry.start <= this.end);
    const end = next?.start ?? this.end;
    return end < at ? end : undefined;
  }

  releaseAcks(): void {
    this.isAckHeld = false;
    for (const release of this.heldAcks.splice(0)) release();
  }

  /** Values of all records, in order. */
  values(): string[] {
    return this.batches.flatMap(({ bytes, header }) => valuesOf(bytes, header));
  }
}

function valuesOf(bytes: Buffer, header: BatchHeader): string[] {
  const opened = openBatch(bytes, header);
  if (!(opened instanceof RecordCursor)) throw new Error('stored batches can be read');
  const values: string[] = [];
  while (opened.next()) values.push(opened.value()?.toString() ?? '');
  return values;
}
