/**
 * The reference model of a log: a list of batches. It records what the log accepted and reported as
 * stored, and checks after a crash that nothing stored is missing and nothing else has appeared.
 */

import type { EpochStart } from '../../../../broker/storage/core/epoch-history.ts';
import type { SequenceVerdict } from '../../../../broker/storage/core/producer-state.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { type DecodedRecord, decodeBatches } from '../cleaner/keyed-batches.ts';

/** An assertion with a lazy message, because a run makes millions of them. */
export function check(condition: boolean, message: () => string): void {
  if (!condition) invariant(false, message());
}

export interface ModelBatch {
  readonly bytes: Buffer;
  readonly baseOffset: number;
  /** Exclusive. */
  readonly endOffset: number;
  readonly epoch: number;
  readonly producerId: number;
  readonly baseSequence: number;
  /** Set only in runs that use keyed records. */
  readonly records?: readonly DecodedRecord[];
}

const producerIds = [0, 1, 2] as const;

export class LogModel {
  /** Includes batches below the log start offset, which producer state may still remember. */
  batches: ModelBatch[] = [];
  logStart = 0;
  highWatermark = 0;
  /** Epochs started with `beginEpoch`, with or without batches. */
  begun: EpochStart[] = [];
  /** An epoch may outlive its lost batches, if it began where the log ends. */
  epochKept = 0;
  /** The highest stored end reported since the last truncation. */
  stored = 0;
  /** The highest high watermark ever set. Compaction may remove records below it. */
  compactedBelow = 0;
  /** Once compaction has started, reads no longer return the original bytes. */
  isCompacted = false;
  wasDamaged = false;
  /** The target of the truncation in progress, if any. */
  truncatingTo: number | undefined;
  /** The target of the deletion in progress, if any. */
  deletingTo: number | undefined;

  get end(): number {
    return this.batches.at(-1)?.endOffset ?? this.logStart;
  }

  /** The lowest log end offset that a crash may leave. */
  get minEnd(): number {
    return Math.min(this.stored, this.truncatingTo ?? this.stored);
  }

  get epoch(): number {
    return Math.max(this.epochKept, this.batches.at(-1)?.epoch ?? 0, this.begun.at(-1)?.epoch ?? 0);
  }

  /** The batch boundary at or below an offset. */
  boundary(at: number): number {
    for (const batch of this.batches)
      if (batch.endOffset > at) return Math.min(batch.baseOffset, at);
    return this.end;
  }

  truncateTo(end: number): void {
    this.batches = this.batches.filter((batch) => batch.endOffset <= end);
    this.begun = this.begun.filter((entry) => entry.startOffset < end);
    this.epochKept = 0;
    this.stored = Math.min(this.stored, end);
    this.highWatermark = Math.min(this.highWatermark, end);
    this.logStart = Math.min(this.logStart, end);
  }

  /** Discards the batches that a failed write lost. */
  failedAt(end: number): void {
    this.batches = this.batches.filter((batch) => batch.endOffset <= end);
    this.begun = this.begun.filter((entry) => entry.startOffset <= end);
  }

  /** Adopts the latest epoch, which may have outlived its batches after a failed write. */
  noteEpochs(log: PartitionLog): void {
    this.epochKept = log.epochs.at(-1)?.epoch ?? 0;
  }

  noteStored(log: PartitionLog): void {
    check(log.storedEnd >= this.minEnd, () => `${log.storedEnd} >= ${this.minEnd}`);
    check(log.storedEnd <= log.logEndOffset, () => `${log.storedEnd} <= ${log.logEndOffset}`);
    this.stored = log.storedEnd;
  }

  /** The bytes that a read of a range must return: from the batch that holds `from`. */
  bytesOf(from: number, end: number): Buffer {
    const wanted = this.batches.filter((b) => b.endOffset > from && b.endOffset <= end);
    return Buffer.concat(wanted.map((batch) => batch.bytes));
  }

  /**
   * Checks a read of a compacted log: no gaps, no invented records, and nothing missing except
   * superseded records and tombstones below the high watermark.
   */
  checkCompacted(read: Buffer, from: number, end: number): void {
    const originals = new Map(
      this.batches.flatMap((batch) => batch.records ?? []).map((item) => [item.offset, item]),
    );
    const newest = new Map<string, number>();
    for (const { offset, key } of originals.values()) {
      if (key !== null && offset < this.compactedBelow) newest.set(key, offset);
    }
    let next = from;
    const found = new Set<number>();
    for (const batch of decodeBatches(read)) {
      check(
        batch.baseOffset === next || (next === from && batch.baseOffset < from),
        () => `a batch at ${batch.baseOffset} follows ${next}`,
      );
      next = batch.lastOffset + 1;
      for (const record of batch.records) {
        found.add(record.offset);
        const isSame = JSON.stringify(record) === JSON.stringify(originals.get(record.offset));
        check(isSame, () => `the record at ${record.offset} is the one that was appended`);
      }
    }
    check(next === Math.max(end, from), () => `the read ends at ${next}, not at ${end}`);
    for (const { offset, key, value } of originals.values()) {
      if (offset < Math.max(from, this.logStart) || offset >= end || found.has(offset)) continue;
      const isReplaced = key !== null && (newest.get(key) ?? -1) > offset;
      const isTombstone = value === null && offset < this.compactedBelow;
      check(isReplaced || isTombstone, () => `the record at ${offset} is missing`);
    }
  }

  /** Checks that reading the whole log yields the same key-value table as without compaction. */
  checkTable(read: Buffer): void {
    const tableOf = (records: readonly DecodedRecord[]): string => {
      const table = new Map<string, string>();
      for (const { offset, key, value } of records) {
        if (key === null || offset < this.logStart) continue;
        if (value === null) table.delete(key);
        else table.set(key, value);
      }
      return JSON.stringify([...table].sort(([item], [other]) => (item < other ? -1 : 1)));
    };
    const found = tableOf(decodeBatches(read).flatMap((batch) => batch.records));
    const wanted = tableOf(this.batches.flatMap((batch) => batch.records ?? []));
    check(found === wanted, () => `the table ${found} is ${wanted}`);
  }

  /** Checks that the recovered log is a legal outcome, then adopts its state. */
  checkAfterCrash(log: PartitionLog, isStoredKept: boolean): void {
    const end = log.logEndOffset;
    // An interrupted truncation has either happened completely or not at all.
    const isWhole = end >= this.stored || end === this.truncatingTo;
    check(
      isWhole || !isStoredKept,
      () =>
        `rule flush-before-send: stored records survive: the log ends at ${end}, stored up to ${this.stored}`,
    );
    check(
      end <= this.end,
      () =>
        `rule flush-before-send: no records appear: the log ends at ${end}, appended up to ${this.end}`,
    );
    check(
      this.boundary(end) === end,
      () => `rule flush-before-send: whole batches: ${this.boundary(end)} is ${end}`,
    );
    if (log.logStartOffset !== this.logStart && log.logStartOffset !== log.logEndOffset) {
      check(
        log.logStartOffset === this.deletingTo,
        () =>
          `rule deletions-were-committed: the start is where it was: ${log.logStartOffset} is ${this.deletingTo}`,
      );
    }
    this.batches = this.batches.filter((batch) => batch.endOffset <= log.logEndOffset);
    this.begun = this.begun.filter((entry) => entry.startOffset <= log.logEndOffset);
    this.epochKept = log.epochs.at(-1)?.epoch ?? 0;
    this.logStart = log.logStartOffset;
    this.stored = log.storedEnd;
    check(log.storedEnd === log.logEndOffset, () => `${log.storedEnd} is ${log.logEndOffset}`);
    check(
      log.highWatermark <= log.logEndOffset,
      () => `${log.highWatermark} <= ${log.logEndOffset}`,
    );
    this.highWatermark = log.highWatermark;
    this.truncatingTo = undefined;
    this.deletingTo = undefined;
  }

  /** Checks the epoch history and producer state against the remaining batches. */
  checkDerived(log: PartitionLog): void {
    const epochs = log.epochs.map((entry) => entry.epoch as number);
    const isRising = epochs.every((epoch, at) => at === 0 || epoch > (epochs[at - 1] ?? -1));
    check(isRising, () => `rule state-matches-log: epochs rise: ${epochs.join(' ')}`);
    for (const batch of this.batches) {
      if (batch.baseOffset < this.logStart) continue;
      const entry = log.epochs.filter((known) => known.startOffset <= batch.baseOffset).at(-1);
      check(
        entry?.epoch === batch.epoch,
        () => `rule state-matches-log: epoch history: ${entry?.epoch} is ${batch.epoch}`,
      );
    }
    for (const producerId of producerIds) this.#checkProducer(log, producerId);
  }

  /** Exactly the last five batches must count as duplicates, and the next must be accepted. */
  #checkProducer(log: PartitionLog, producerId: number): void {
    const own = this.batches.filter((batch) => batch.producerId === producerId);
    const verdictOf = (baseSequence: number, count: number): SequenceVerdict | undefined =>
      log.producers.check({
        producerId,
        producerEpoch: 0,
        baseSequence,
        lastOffsetDelta: count - 1,
        baseOffset: 0,
        maxTimestamp: 1,
      });
    for (const [age, batch] of own.toReversed().entries()) {
      const verdict = verdictOf(batch.baseSequence, batch.endOffset - batch.baseOffset);
      if (verdict === undefined) return;
      const isKnown = verdict.kind === 'duplicate' && verdict.baseOffset === batch.baseOffset;
      const isRemembered = age < limits.producerBatchesRemembered;
      check(
        isKnown === isRemembered,
        () => `rule state-matches-log: producers: ${batch.baseOffset} is ${verdict.kind}`,
      );
    }
    const last = own.at(-1);
    const next = last === undefined ? 0 : last.baseSequence + last.endOffset - last.baseOffset;
    const verdict = verdictOf(next, 1);
    check(
      verdict === undefined || verdict.kind === 'fresh',
      () =>
        `rule state-matches-log: producer ${producerId} continues at sequence ${next}: ${verdict?.kind}`,
    );
  }
}
