/**
 * One partition's part of a queue's rate limit.
 *
 * The limit divides time into evenly spaced turns, which go to the queue's partitions in rotation. A
 * turn allows one delivery, and lapses if it is not used soon. The rotation follows from the wall
 * clock, so leaders need not talk to each other or store anything: a new leader takes only the turns
 * that come after it started, which its predecessor cannot have used.
 */
import type { QueueRate } from '../../../proto/model/settings/queue-settings.ts';

export interface RateShare extends QueueRate {
  /** How many partitions share the rate. */
  readonly partitions: number;
  /** This partition's place in the rotation, from 0. */
  readonly place: number;
}

/**
 * A turn lasts at least this long, so that workers can use it despite the latency of their requests. A
 * longer turn would allow larger bursts. The cost is that a single worker with more latency misses some
 * turns.
 */
const minTurnMs = 100;

export class RateLimiter {
  readonly #share: RateShare;
  /** The monotonic time of this partition's turn 0. Later jumps of the wall clock have no effect. */
  readonly #originMs: number;
  /** The time between two turns of this partition. */
  readonly #periodMs: number;
  /** How long a turn can be used, which limits the burst after an idle time. */
  readonly #turnMs: number;
  #lastUsed: number;

  constructor(share: RateShare, nowMs: number, wallMs: number) {
    const { limit, intervalMs, partitions, place } = share;
    const spacingMs = intervalMs / limit;
    this.#share = share;
    this.#originMs = nowMs - (wallMs % (intervalMs * partitions)) + place * spacingMs;
    this.#periodMs = spacingMs * partitions;
    this.#turnMs = Math.max(minTurnMs, spacingMs, intervalMs / 10);
    this.#lastUsed = this.#turnAt(nowMs);
  }

  enforces({ limit, intervalMs, partitions, place }: RateShare): boolean {
    const own = this.#share;
    return (
      own.limit === limit &&
      own.intervalMs === intervalMs &&
      own.partitions === partitions &&
      own.place === place
    );
  }

  /** How many records may be delivered now. */
  available(nowMs: number): number {
    return this.#turnAt(nowMs) - Math.max(this.#lastUsed, this.#turnAt(nowMs - this.#turnMs));
  }

  /** Uses the oldest turn. A delivery whose turn lapsed while it was prepared does not cost the next. */
  use(nowMs: number): void {
    this.#lastUsed = this.#turnAt(nowMs) - Math.max(0, this.available(nowMs) - 1);
  }

  nextTurnMs(nowMs: number): number {
    return this.#originMs + (this.#turnAt(nowMs) + 1) * this.#periodMs;
  }

  #turnAt(nowMs: number): number {
    return Math.floor((nowMs - this.#originMs) / this.#periodMs);
  }
}
