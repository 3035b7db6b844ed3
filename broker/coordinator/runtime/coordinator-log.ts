import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import { nextBatch, readBatchHeader } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { beginActivity } from '../../../proto/runtime/activity.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { runSteps } from '../../../proto/runtime/sliced-work.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { Partition } from '../../replication/partition.ts';
import type { OffsetSpan } from '../../storage/core/damaged-ranges.ts';
import { fresh } from '../../storage/core/producer-state.ts';

/** One partition of an internal topic during one leader epoch: replayed once, then appended to. */
export interface CoordinatorLog {
  /** The leader epoch, which is higher than that of every earlier coordinator of the partition. */
  readonly epoch: LeaderEpoch;
  /** False once the leader epoch has ended. */
  readonly isLeader: boolean;
  /** False if another broker may have become the leader without this one knowing (rule broker-leases). */
  readonly isLeaseHeld: boolean;
  /** Why an append would be rejected now, or undefined if the log is writable. */
  readonly blockedBy: AppendBlocker | undefined;
  /** True while the disk is full, even if this log may use the reserve and so is not blocked. */
  readonly isDiskFull?: boolean;
  /**
   * Visits every record in order. It first waits for the whole log to be committed: a leader never
   * truncates, so the uncommitted tail is part of its state.
   */
  load(onRecord: (record: RecordCursor) => void): Promise<void>;
  /**
   * Appends a batch with `acks=all`. If the ISR then shrinks below its minimum, this keeps waiting
   * instead of failing: a reloaded coordinator would wait for the same batch, having dropped its
   * clients.
   */
  append(batch: Buffer, done: (failure: ErrorCode | undefined) => void): void;
}

/** Temporary conditions that can clear without a leader change. */
export type AppendBlocker = 'NOT_ENOUGH_REPLICAS' | 'DISK_FULL' | 'OVERLOADED';

/** An append takes one round trip. This outlasts the default wait for a dead follower to leave the ISR. */
const appendTimeoutMs = 10_000;
/** Bytes per read. Small, because a broker may be loading every coordinator at once. */
const loadSliceBytes = 256 * 1024;
/** The append size that `blockedBy` tests. Producers leave a full disk with a few bytes free. */
const probeBytes = 64 * 1024;

export class PartitionCoordinatorLog implements CoordinatorLog {
  readonly #replica: Partition;
  readonly epoch: LeaderEpoch;
  readonly #clock: Clock;

  constructor(replica: Partition, epoch: LeaderEpoch, clock: Clock) {
    this.#replica = replica;
    this.epoch = epoch;
    this.#clock = clock;
  }

  get isLeader(): boolean {
    return this.#replica.leadership?.epoch === this.epoch;
  }

  get isLeaseHeld(): boolean {
    return this.#replica.hasValidLease();
  }

  get blockedBy(): AppendBlocker | undefined {
    if (!this.#replica.isLeader || this.#replica.status.isUnderMinIsr) return 'NOT_ENOUGH_REPLICAS';
    const code = this.#replica.log.capacity.checkAppend(probeBytes);
    return code === 'DISK_FULL' || code === 'OVERLOADED' ? code : undefined;
  }

  get isDiskFull(): boolean {
    return !this.#replica.log.capacity.hasSpaceFor(probeBytes);
  }

  /** Leaves out the `skipped` ranges, which must be in ascending order. */
  async load(
    onRecord: (record: RecordCursor) => void,
    skipped: readonly OffsetSpan[] = [],
  ): Promise<void> {
    const end = this.#replica.log.logEndOffset;
    const lane = schedulerOf(this.#clock).background;
    await this.#waitUntilCommitted();
    for (let next = this.#replica.log.logStartOffset; this.isLeader && next < end;) {
      const gap = skipped.find(({ to }) => to > next);
      if (gap !== undefined && gap.from <= next) {
        next = gap.to;
        continue;
      }
      const range = { from: next, maxBytes: loadSliceBytes, upTo: gap?.from ?? end };
      const { buffers, endOffset } = await this.#replica.reader.read(range);
      if (buffers.length === 0 && gap === undefined) break;
      invariant(buffers.length > 0, 'a damaged range begins where a batch ends');
      beginActivity('coordinator-load');
      for (const buffer of buffers) await runSteps(lane, readRecords(buffer, onRecord));
      next = endOffset;
      // Yield explicitly: cached reads never do, and `runSteps` estimates work without regard to record size.
      if (next < end) await lane.yield();
    }
    if (!this.isLeader)
      throw new HighwaterError(
        'NOT_COORDINATOR',
        'lost leadership while loading the coordinator log',
      );
  }

  append(batch: Buffer, done: (failure: ErrorCode | undefined) => void): void {
    if (!this.isLeader) return done('NOT_LEADER');
    const header = readBatchHeader(batch, 0);
    invariant(header.kind === 'batch', 'a coordinator batch must have a valid header');
    const deadlineMs = this.#clock.now() + appendTimeoutMs;
    this.#replica.produce({ batch, header, verdict: fresh, acks: 'all', deadlineMs }, (result) => {
      const failure = result.kind === 'failed' ? result.code : undefined;
      if (failure !== 'NOT_ENOUGH_REPLICAS_AFTER_APPEND') return done(failure);
      void this.#waitUntilCommitted().then(() =>
        done(this.isLeader ? undefined : 'LEADERSHIP_LOST'),
      );
    });
  }

  /** Resolves when everything now in the log is committed, or when leadership ends. */
  #waitUntilCommitted(): Promise<unknown> {
    const end = this.#replica.log.logEndOffset;
    return waitUntil(() => !this.isLeader || this.#replica.highWatermark >= end, {
      clock: this.#clock,
      deadlineMs: Number.POSITIVE_INFINITY,
      subscribe: (wake) => this.#replica.reader.onceChanged(wake),
    });
  }
}

/** Pauses between records, because one batch can hold a hundred thousand. */
function* readRecords(buffer: Buffer, onRecord: (record: RecordCursor) => void): Steps {
  for (let at = 0; ;) {
    const batch = nextBatch(buffer, at);
    if (batch.kind !== 'batch') return;
    const cursor = openBatch(buffer, batch);
    if ('kind' in cursor)
      throw new HighwaterError(
        'CORRUPT_LOG',
        `corrupt batch in the coordinator log: ${cursor.reason}`,
      );
    while (cursor.next()) {
      onRecord(cursor);
      yield 2;
    }
    at += batch.byteLength;
  }
}
