/** Limits on how many asynchronous tasks run at the same time. */

import type { Clock } from './clock.ts';
import { yieldToEventLoop } from './time-slicing.ts';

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

/**
 * Limits concurrency per key, such as a topic, so that a large or stalled key delays no other.
 *
 * Use it for expensive responses, which hold memory while they wait for a disk or another node. CPU
 * scheduling does not see that cost: a thousand at once would take gigabytes and keep running long
 * after their callers had given up.
 */
export class FairQueue<Key> {
  readonly #concurrencyPerKey: number;
  readonly #queues = new Map<Key, { readonly semaphore: Semaphore; callers: number }>();

  constructor(concurrencyPerKey = 2) {
    this.#concurrencyPerKey = concurrencyPerKey;
  }

  /**
   * Runs `task` when `key` has a free slot. A cancelled caller leaves the queue immediately: it no
   * longer counts against any limit, yet would retain its stream and connection during a stall.
   */
  async run<Result>(
    key: Key,
    caller: Pick<Clock, 'soon'> & { readonly signal: AbortSignal },
    task: () => Promise<Result>,
  ): Promise<Result> {
    const queue = this.#queues.get(key) ?? {
      semaphore: new Semaphore(this.#concurrencyPerKey),
      callers: 0,
    };
    this.#queues.set(key, queue);
    const isQueued = ++queue.callers > this.#concurrencyPerKey;
    try {
      return await queue.semaphore.run(async () => {
        // Tasks that never wait for I/O would otherwise drain the whole queue in one tick.
        if (isQueued) await yieldToEventLoop(caller);
        caller.signal.throwIfAborted();
        return task();
      }, caller.signal);
    } finally {
      if (--queue.callers === 0) this.#queues.delete(key);
    }
  }
}

interface Share {
  usedMs: number;
  running: number;
  readonly waiters: (() => void)[];
}

/**
 * A semaphore that principals share by time. A free permit goes to the one whose tasks have run for
 * the shortest time, however many it has queued. A task cannot be interrupted, so one principal gets
 * at most half of the permits.
 */
export class FairSemaphore {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #permitsEach: number;
  readonly #shares = new Map<string, Share>();
  #running = 0;
  /** The usage at which a newcomer starts, so that idle time earns no credit. */
  #baselineMs = 0;

  constructor(clock: Pick<Clock, 'now'>, permitsEach: number) {
    this.#clock = clock;
    this.#permitsEach = permitsEach;
  }

  /** If `signal` aborts before the task starts, rejects with its reason and skips the task. */
  async run<Result>(
    principal: string,
    task: () => Promise<Result>,
    signal?: AbortSignal,
  ): Promise<Result> {
    signal?.throwIfAborted();
    const share = this.#shares.get(principal) ?? { usedMs: 0, running: 0, waiters: [] };
    share.usedMs = Math.max(share.usedMs, this.#baselineMs);
    this.#shares.set(principal, share);
    const granted = waitForPermit(share.waiters, signal);
    this.#grant();
    await granted;
    const startMs = this.#clock.now();
    try {
      return await task();
    } finally {
      // The minimum makes principals alternate even if the clock stands still.
      share.usedMs += Math.max(1, this.#clock.now() - startMs);
      share.running--;
      this.#running--;
      this.#grant();
      if (this.#running === 0) this.#shares.clear();
    }
  }

  #grant(): void {
    if (this.#running === 2 * this.#permitsEach) return;
    let next: Share | undefined;
    for (const [principal, share] of this.#shares) {
      const { usedMs, running, waiters } = share;
      if (running + waiters.length === 0 && usedMs <= this.#baselineMs)
        this.#shares.delete(principal);
      const mayRun = waiters.length > 0 && running < this.#permitsEach;
      if (mayRun && (next === undefined || usedMs < next.usedMs)) next = share;
    }
    if (next === undefined) return;
    this.#baselineMs = Math.max(this.#baselineMs, next.usedMs);
    this.#running++;
    next.running++;
    next.waiters.shift()?.();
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
