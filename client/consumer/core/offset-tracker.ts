/**
 * Computes the offset that is safe to commit for one partition. Records may finish in any order,
 * and the offset advances only over a contiguous run of handled records.
 */
import { type LeaderEpoch, type Offset, offsetAfter } from '../../../proto/model/offset.ts';

/** All records below `offset` are handled. `leaderEpoch` is that of the last one. */
export interface HandledUpTo {
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

interface TrackedRecord {
  readonly leaderEpoch: LeaderEpoch;
  readonly beganMs: number;
  isHandled: boolean;
  /** The record will not be handled, so this tracker never advances past it. */
  isAbandoned: boolean;
}

const none = -1;

export class OffsetTracker {
  /**
   * Delivered records from the first unhandled one on, in offset order. Empty while `#sole` is set.
   */
  readonly #records = new Map<Offset, TrackedRecord>();
  /** The fast path for sequential processing: a single in-flight record needs no map entry. */
  #sole: Offset | typeof none = none;
  #soleEpoch: LeaderEpoch | typeof none = none;
  #soleBeganMs = 0;
  /** The last record of the contiguous handled run. */
  #last: Offset | typeof none = none;
  #lastEpoch: LeaderEpoch | typeof none = none;
  #inFlight = 0;
  /** The first key of `#records`, if it has any. */
  #oldest = 0;

  /** The number of delivered records that are neither handled nor abandoned. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** The number of records remembered, including handled ones that follow an unhandled one. */
  get trackedCount(): number {
    return this.#records.size;
  }

  /** The position to commit, or undefined if nothing has been handled. */
  get handled(): HandledUpTo | undefined {
    if (this.#last === none || this.#lastEpoch === none) return undefined;
    return { offset: offsetAfter(this.#last, 1), leaderEpoch: this.#lastEpoch };
  }

  /**
   * Like `handled`, but if only later records are handled, the position of the first one delivered.
   * Those records need an offset to be committed with.
   */
  get commitPosition(): HandledUpTo | undefined {
    if (this.#last !== none || this.finishedAhead().next().done === true) return this.handled;
    const [first] = this.#records;
    return first && { offset: first[0], leaderEpoch: first[1].leaderEpoch };
  }

  /** The handled records that follow an unhandled one. */
  *finishedAhead(): Generator<[Offset, LeaderEpoch]> {
    for (const [offset, { isHandled, leaderEpoch }] of this.#records)
      if (isHandled) yield [offset, leaderEpoch];
  }

  /** How far a delivered record is ahead of the oldest unhandled one, in offsets. */
  distanceAhead(offset: Offset): number {
    return this.#records.size === 0 ? 0 : offset - this.#oldest;
  }

  /** When the oldest in-flight record was delivered. */
  get oldestBeganMs(): number | undefined {
    if (this.#sole !== none) return this.#soleBeganMs;
    for (const { isHandled, isAbandoned, beganMs } of this.#records.values())
      if (!isHandled && !isAbandoned) return beganMs;
    return undefined;
  }

  /** Records a delivery. Offsets must increase. */
  begin(offset: Offset, leaderEpoch: LeaderEpoch, nowMs: number): void {
    this.#inFlight++;
    if (this.#records.size === 0 && this.#sole === none) {
      this.#sole = offset;
      this.#soleEpoch = leaderEpoch;
      this.#soleBeganMs = nowMs;
      return;
    }
    this.#spillSole();
    this.#records.set(offset, {
      leaderEpoch,
      beganMs: nowMs,
      isHandled: false,
      isAbandoned: false,
    });
  }

  /** Marks a record as handled. Unknown offsets are ignored. */
  finish(offset: Offset): void {
    if (offset === this.#sole) {
      this.#inFlight--;
      this.#last = offset;
      this.#lastEpoch = this.#soleEpoch;
      this.#sole = none;
      return;
    }
    const record = this.#records.get(offset);
    if (record === undefined || record.isHandled || record.isAbandoned) return;
    record.isHandled = true;
    this.#inFlight--;
    for (const [first, { isHandled, leaderEpoch }] of this.#records) {
      this.#oldest = first;
      if (!isHandled) return;
      this.#records.delete(first);
      this.#last = first;
      this.#lastEpoch = leaderEpoch;
    }
  }

  /** Marks a record as never to be handled under this tracker. */
  abandon(offset: Offset): void {
    this.#spillSole();
    const record = this.#records.get(offset);
    if (record === undefined || record.isHandled || record.isAbandoned) return;
    record.isAbandoned = true;
    this.#inFlight--;
  }

  /** Creates a tracker that continues from an already handled position. */
  static startingAfter(handled: HandledUpTo | undefined): OffsetTracker {
    const tracker = new OffsetTracker();
    if (handled === undefined) return tracker;
    tracker.#last = offsetAfter(handled.offset, -1);
    tracker.#lastEpoch = handled.leaderEpoch;
    return tracker;
  }

  /** Leaves the fast path by moving the sole record into the map. */
  #spillSole(): void {
    if (this.#sole === none || this.#soleEpoch === none) return;
    this.#oldest = this.#sole;
    this.#records.set(this.#sole, {
      leaderEpoch: this.#soleEpoch,
      beganMs: this.#soleBeganMs,
      isHandled: false,
      isAbandoned: false,
    });
    this.#sole = none;
  }
}
