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
    else await this.#waitForPermit(signal);
    try {
      return await task();
    } finally {
      const next = this.#waiters.shift();
      // Pass the permit on directly, so that a new caller cannot jump the queue.
      if (next === undefined) this.#permits++;
      else next();
    }
  }

  #waitForPermit(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const grant = (): void => {
        signal?.removeEventListener('abort', cancel);
        resolve();
      };
      const cancel = (): void => {
        this.#waiters.splice(this.#waiters.indexOf(grant), 1);
        reject(signal?.reason);
      };
      this.#waiters.push(grant);
      signal?.addEventListener('abort', cancel, { once: true });
    });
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
