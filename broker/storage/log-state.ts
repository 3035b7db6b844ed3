/**
 * What one log knows about itself, apart from its bytes. Owned by its `PartitionLog`.
 *
 * Invariants: logStartOffset <= highWatermark <= logEndOffset, except that a log whose end was lost
 * in a crash has its watermark lowered to what is left; the recovery point is never above the log end.
 */
import type { FlushMode } from '../../proto/model/acks.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { CompactionProgress } from './cleaner/compaction-mark.ts';
import { type EpochHistory, latestEpoch } from './core/epoch-history.ts';
import type { ProducerState } from './core/producer-state.ts';
import type { LogDamage, LogMetadata, LogPosition } from './log-record.ts';

export class LogState {
  /** First retained offset. Rises; survives a crash. */
  logStartOffset: Offset;
  /** Set by replication; a lower bound survives a crash. */
  highWatermark: Offset;
  /** Exclusive end of what was accepted. What is not stored may be lost in a crash. */
  logEndOffset: Offset;
  /** Everything below is flushed in place. Survives a crash, as of the last checkpoint. */
  recoveryPoint: LogPosition;
  #epochs: EpochHistory = [];
  #latestEpoch: LeaderEpoch | undefined;
  /** Set by replication, durable before it counts; -1 if none. */
  verifiedEpoch: number;
  /** The stored end when the epoch was verified. Reset by a truncation. */
  verifiedEnd = offset(0);
  /** Records below this offset were already in the log when the node started. */
  recoveredEnd: Offset;
  damage: LogDamage | undefined;
  /** Undefined while the log is idle: then the stored snapshot covers all of the log. */
  producers: ProducerState | undefined;
  journalFence: number;
  /** A cut is decided and not done: each record says so until then, or a crash would undo half of it. */
  isTruncating = false;
  /** The topic has changed to flush=os, and no record says so yet. */
  awaitsCache = false;
  /** A write has failed, and memory does not agree with the files yet: a cut that fails does not end that. */
  awaitsRepair = false;
  bytes: number;
  oldestTimestamp: number;
  /** Where the search for damage has last copied bad bytes to, and how often the log had been cut by then. */
  keptBad: { readonly path: string; readonly cuts: number } | undefined;
  /** How far compaction has come behind a batch that holds its mark back; a cut forgets it. */
  compactedBeyond: CompactionProgress | undefined;

  constructor(record: LogMetadata) {
    this.logStartOffset = record.logStartOffset;
    this.logEndOffset = record.recoveryPoint.offset;
    this.recoveryPoint = record.recoveryPoint;
    // An epoch or the watermark may lie behind bytes that the crash took, when nothing was marked yet.
    const end = record.recoveryPoint.offset;
    this.highWatermark = record.highWatermark < end ? record.highWatermark : end;
    this.epochs = record.epochs.filter((entry) => entry.startOffset <= end);
    this.verifiedEpoch = record.verifiedEpoch;
    this.recoveredEnd = end;
    this.damage = record.damage;
    this.journalFence = record.journalFence;
    this.bytes = record.bytes;
    this.oldestTimestamp = record.oldestTimestamp;
  }

  get epochs(): EpochHistory {
    return this.#epochs;
  }

  set epochs(history: EpochHistory) {
    this.#epochs = history;
    this.#latestEpoch = latestEpoch(history);
  }

  /** Kept beside the history, since every batch is compared with it. */
  get latestEpoch(): LeaderEpoch | undefined {
    return this.#latestEpoch;
  }

  /** The checkpoint as of now. */
  record(flushMode: FlushMode): LogMetadata {
    return {
      flushMode: this.awaitsCache ? 'os' : flushMode,
      logStartOffset: this.logStartOffset,
      highWatermark: this.highWatermark,
      recoveryPoint: this.recoveryPoint,
      isTruncating: this.isTruncating,
      bytes: this.bytes,
      oldestTimestamp: this.oldestTimestamp,
      journalFence: this.journalFence,
      verifiedEpoch: this.verifiedEpoch,
      verifiedEnd: this.verifiedEnd > this.recoveryPoint.offset ? this.verifiedEnd : undefined,
      epochs: this.epochs,
      damage: this.damage,
      reliedOnPageCache: false,
    };
  }
}
