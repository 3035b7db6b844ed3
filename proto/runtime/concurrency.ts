/** Limits on how many asynchronous tasks run at the same time. */

import type { Clock } from './clock.ts';
import { type Contender, FairQueue } from './fair-queue.ts';

/** Runs at most `permits` tasks at a time, in arrival order. The wait queue is unbounded. */
export class Semaphore {
  #permits: number;
  readonly #waiters: (() => void)[] = [];

  constructor(permits: number) {
    this.#permits = permits;
  }

  /** If `signal` aborts before the task starts, rejects with its reason and skips the task. */
  async run<Result>(task: () => Promise<Result>, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    if (this.#permits > 0) this.#permits--;
    else await waitForPermit(this.#waiters, signal);
    try {
      return await task();
    } finally {
      const next = this.#waiters.shift();
      // Pass the permit on directly, so that a new caller cannot jump the queue.
      if (next === undefined) this.#permits++;
      else next();
    }
  }
}

interface Share extends Contender {
  running: number;
  readonly waiters: (() => void)[];
}

/**
 * A semaphore that keys, such as principals or topics, share by time. A free permit goes to the key
 * whose tasks have run for the shortest time, however many it has queued. A task cannot be
 * interrupted, so each key's permits are limited too, and a stalled key delays no other.
 *
 * Use it for work that holds a thread or memory while it waits, which the scheduler does not see.
 */
export class FairSemaphore<Key = string> {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #permitsEach: number;
  readonly #permits: number;
  readonly #shares = new Map<Key, Share>();
  readonly #queue = new FairQueue<Share>();
  #running = 0;

  /** Without `total`, only the permits of each key are limited. */
  constructor(clock: Pick<Clock, 'now'>, permits: { each: number; total?: number }) {
    this.#clock = clock;
    this.#permitsEach = permits.each;
    this.#permits = permits.total ?? Number.POSITIVE_INFINITY;
  }

  /** If `signal` aborts before the task starts, rejects with its reason and leaves the queue at once. */
  async run<Result>(key: Key, task: () => Promise<Result>, signal?: AbortSignal): Promise<Result> {
    signal?.throwIfAborted();
    const share = this.#shares.get(key) ?? { used: 0, running: 0, waiters: [] };
    this.#shares.set(key, share);
    this.#queue.add(share);
    const granted = waitForPermit(share.waiters, signal);
    this.#grant();
    await granted;
    const startMs = this.#clock.now();
    try {
      return await task();
    } finally {
      // The minimum makes keys alternate even if the clock stands still.
      this.#queue.charge(share, Math.max(1, this.#clock.now() - startMs));
      share.running--;
      this.#running--;
      this.#grant();
      this.#forgetIdle();
    }
  }

  #grant(): void {
    if (this.#running === this.#permits) return;
    const next = this.#queue.peek(
      ({ waiters, running }) => waiters.length > 0 && running < this.#permitsEach,
    );
    if (next === undefined) return;
    this.#queue.serve(next);
    this.#running++;
    next.running++;
    next.waiters.shift()?.();
  }

  /** An idle key is remembered only while it has used more than those that still compete. */
  #forgetIdle(): void {
    const isContested = this.#running > 0 && Number.isFinite(this.#permits);
    for (const [key, share] of this.#shares) {
      if (share.running + share.waiters.length > 0) continue;
      this.#queue.delete(share);
      if (!isContested || share.used <= this.#queue.baseline) this.#shares.delete(key);
    }
  }
}

/** Queues a function that grants the permit. An abort removes it from the queue. */
function waitForPermit(waiters: (() => void)[], signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const grant = (): void => {
      signal?.removeEventListener('abort', cancel);
      resolve();
    };
    const cancel = (): void => {
      waiters.splice(waiters.indexOf(grant), 1);
      reject(signal?.reason);
    };
    waiters.push(grant);
    signal?.addEventListener('abort', cancel, { once: true });
  });
}

/**
 * Calls `task` for each item in order, with at most `concurrency` calls in flight.
 *
 * After a failure, no new task starts. The first error is thrown only once the running tasks have
 * settled, so the caller can safely release what they use, such as a directory lock.
 */
export async function forEachConcurrent<Item>(
  items: Iterable<Item>,
  concurrency: number,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const rest = items[Symbol.iterator]();
  const errors: unknown[] = [];
  const worker = async (): Promise<void> => {
    try {
      for (let next = rest.next(); next.done !== true && errors.length === 0; next = rest.next())
        await task(next.value);
    } catch (error) {
      errors.push(error);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
  if (errors.length > 0) throw errors[0];
}
