/**
 * Enforces `max.compaction.lag.ms`: tracks since when each log has had uncompacted records, and rolls
 * an active segment that has held them for too long.
 *
 * Logs do not store when a record arrived, and its timestamp is whatever the producer chose. The
 * arrival is therefore estimated from the timestamp, within the bounds that the broker knows.
 */
import type { PartitionLog } from '../log/partition-log.ts';
import type { LogContext } from '../log-context.ts';
import type { Segment } from '../segment/segment.ts';
import { oldestRecordTime } from '../segment/segment-lookup.ts';
import type { SegmentSet } from '../segment/segment-set.ts';

interface OffsetTime {
  readonly offset: number;
  readonly atMs: number;
}

export class CompactionDeadlines {
  readonly #context: LogContext;
  /** When the first uncompacted record arrived. */
  readonly #dirtySince = new WeakMap<PartitionLog, OffsetTime>();
  /** The last roll for a deadline. Later records arrived after it, however old they claim to be. */
  readonly #lastRoll = new WeakMap<PartitionLog, OffsetTime>();

  constructor(context: LogContext) {
    this.#context = context;
  }

  /** Returns false if no record from `dirtyFrom` on can be overdue. Does not load the log. */
  mayBeOverdue(log: PartitionLog, dirtyFrom: number): boolean {
    if (log.metadata.config.compaction?.maxLagMs === undefined || log.logEndOffset <= dirtyFrom)
      return false;
    const known = this.#dirtySince.get(log);
    return known?.offset !== dirtyFrom || this.#isOverdue(log, known.atMs);
  }

  /** Resolves to true if a record is overdue, after rolling the active segment if it has one. */
  async rollIfOverdue(log: PartitionLog, dirtyFrom: number): Promise<boolean> {
    if (!this.mayBeOverdue(log, dirtyFrom)) return false;
    const segments = await log.files.load();
    const { active } = segments;
    const { metadata } = log;
    const first = segments.floor(dirtyFrom) ?? active;
    const known = this.#dirtySince.get(log);
    const atMs =
      known?.offset === dirtyFrom ? known.atMs : await this.#firstArrival(log, segments, first);
    this.#dirtySince.set(log, { offset: dirtyFrom, atMs });
    if (!this.#isOverdue(log, atMs)) return false;
    if (first === active || this.#isOverdue(log, await this.#firstArrival(log, segments, active))) {
      this.#lastRoll.set(log, { offset: log.logEndOffset, atMs: this.#context.expiryTime() });
      await log.rewriter.roll();
    } else if (!metadata.isActive && metadata.checkpointEnd.segmentBase < active.baseOffset) {
      // The last roll could not create its file, and no checkpoint completes it for an idle log.
      await log.rewriter.roll();
    }
    return true;
  }

  async #firstArrival(log: PartitionLog, segments: SegmentSet, segment: Segment): Promise<number> {
    const { fs, expiryTime } = this.#context;
    const estimateMs = await oldestRecordTime(fs, segments, segment, expiryTime());
    const roll = this.#lastRoll.get(log);
    const isAfterRoll = roll !== undefined && segment.baseOffset >= roll.offset;
    return isAfterRoll ? Math.max(estimateMs, roll.atMs) : estimateMs;
  }

  #isOverdue(log: PartitionLog, arrivedMs: number): boolean {
    const maxLagMs = log.metadata.config.compaction?.maxLagMs;
    return maxLagMs !== undefined && this.#context.expiryTime() - arrivedMs >= maxLagMs;
  }
}
