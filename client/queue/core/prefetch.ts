/**
 * Decides how many jobs a worker requests ahead of its handlers, and when it gives them back.
 *
 * A prefetched job saves a round trip, but no other worker can have it, and a broker cannot take it back,
 * because it may have started. So a worker requests only what its handlers should start very soon, and gives
 * back the rest. A "suspect" is a job that may have crashed a worker, and is never prefetched.
 */
import type { Demand } from './receive-plan.ts';

export interface Load {
  readonly freeHandlers: number;
  /** The jobs that wait for a handler. */
  readonly buffered: number;
  readonly holdsSuspect: boolean;
}

/** The state of a leader, as of its last response. */
export interface Supply {
  readonly hasBacklog: boolean;
  /** Undefined before the first response. A broker before 0.2.0 sets neither field. */
  readonly advice:
    | { readonly suitsPrefetch?: boolean | undefined; readonly hasSuspects?: boolean | undefined }
    | undefined;
}

/** How long a prefetched job may wait for a handler. Fixed, because it limits the delay to other workers. */
const maxWaitMs = 250;
/** One request brings at most this much work, so that its last job starts before `maxWaitMs`. */
const horizonMs = 200;
/** A crash can make suspects of all the jobs that a worker holds, and those run without prefetch. */
const maxJobsPerRequest = 256;
/** One fast job says little about the next, so each allows only a few more to be prefetched. */
const growthPerJob = 4;
/** Shorter stalls of the event loop, such as garbage collections, barely delay other workers and are ignored. */
const minBlockMs = 500;
/** After a stall, prefetch stays off until handlers have waited for jobs this many times the stall's length. */
const penaltyPerBlockedMs = 20;
/** Caps the penalty, because a stall can be a process that was suspended for hours. */
const maxPenaltyMs = 600_000;

export class Prefetch {
  readonly #fixed: number | undefined;
  #concurrency = 1;
  #jobMs: number | undefined;
  #receiveMs: number | undefined;
  #limit = 0;
  /** How long each handler must still wait for receives before prefetch resumes. */
  #penaltyMs = 0;

  /** `fixed` is the application's own number, which replaces the adaptive one. */
  constructor(fixed: number | undefined) {
    this.#fixed = fixed;
  }

  /** How many jobs may wait for any length of time. */
  get reserve(): number {
    return this.#fixed ?? 0;
  }

  setConcurrency(concurrency: number): void {
    this.#concurrency = concurrency;
  }

  /** A handler has become free after this long. */
  onHandled(ms: number): void {
    this.#jobMs = smooth(this.#jobMs, ms);
    if (this.#penaltyMs > 0) this.#penaltyMs -= (this.#receiveMs ?? 0) / this.#concurrency;
    else this.#limit = Math.min(maxJobsPerRequest, this.#limit + growthPerJob);
  }

  /**
   * The event loop was blocked for this long, during which no job could have been given back. A handler
   * that blocks is likely to do so again, however many fast jobs come between.
   */
  onBlocked(ms: number): void {
    if (ms < minBlockMs) return;
    this.#penaltyMs = Math.max(this.#penaltyMs, Math.min(maxPenaltyMs, penaltyPerBlockedMs * ms));
    this.#limit = 0;
  }

  /** A request that did not wait for records took this long. */
  onReceived(ms: number): void {
    this.#receiveMs = smooth(this.#receiveMs, ms);
  }

  /** Jobs have waited too long, so the measurements no longer hold. */
  onGivenBack(): void {
    this.#limit = 0;
  }

  /**
   * When to give back a job that arrives now. If the event loop was blocked, the job has been waiting
   * since its response was due.
   */
  giveBackAtMs(lockedAtMs: number, nowMs: number): number {
    return Math.min(nowMs, lockedAtMs + (this.#receiveMs ?? Infinity)) + maxWaitMs;
  }

  demand(load: Load, leaders: readonly Supply[]): Demand {
    const needed = load.freeHandlers;
    // Suspects go only to free handlers, and a worker that prefetches seldom has one.
    if (load.holdsSuspect || leaders.some(({ advice }) => advice?.hasSuspects))
      return { needed, prefetch: 0 };
    if (this.#fixed !== undefined)
      return { needed, prefetch: Math.max(0, this.#fixed - load.buffered) };
    const advised = leaders.flatMap(({ advice }) => advice ?? []);
    const isSuitable = advised.length > 0 && advised.every(({ suitsPrefetch }) => suitsPrefetch);
    // Without a backlog, a busy worker leaves the next job to an idle one.
    const isUseful = needed > 0 || leaders.some(({ hasBacklog }) => hasBacklog);
    return { needed, prefetch: isSuitable && isUseful ? this.#adaptive(load.buffered) : 0 };
  }

  /** Returns two round trips' worth of jobs to request, or 0 while more than one round trip's worth is buffered. */
  #adaptive(buffered: number): number {
    const jobMs = this.#jobMs ?? Infinity;
    if (jobMs > horizonMs) return 0;
    const finishedIn = (ms: number) =>
      Math.floor((this.#concurrency * Math.min(ms, horizonMs)) / Math.max(jobMs, 0.001));
    const receiveMs = this.#receiveMs ?? 0;
    const isLow = buffered <= Math.min(this.#limit, finishedIn(receiveMs));
    return isLow ? Math.min(this.#limit, finishedIn(2 * receiveMs)) : 0;
  }
}

function smooth(mean: number | undefined, sample: number): number {
  return mean === undefined ? sample : mean + (sample - mean) / 8;
}
