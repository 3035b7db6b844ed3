import { limits } from '../../../proto/model/limits.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { TimeSlice } from '../../../proto/runtime/time-slicing.ts';

/**
 * Keeps each connection's produce requests in order while one of them waits for a batch to be
 * validated on the worker thread, or for a busy log. Other connections do not wait.
 */
export class ValidationQueue {
  readonly #budget = new MemoryBudget(limits.maxUnvalidatedBytes);
  /** The completion of each waiting connection's last request. */
  readonly #tails = new Map<string, Promise<void>>();
  /** Keeps a long backlog from being appended in a single tick. */
  readonly #slice: TimeSlice;

  constructor(clock: Clock) {
    this.#slice = new TimeSlice(clock, { maxItems: 256, maxBytes: limits.maxBatchBytes });
  }

  isWaiting(connection: string): boolean {
    return this.#tails.has(connection);
  }

  /** Runs `task`, which must not reject, after the connection's earlier ones. Returns false if full. */
  tryAdd(connection: string, bytes: number, task: () => Promise<void>): boolean {
    const account = this.#budget.open(connection);
    if (this.#budget.isFull || account.connectionUsed >= this.#budget.limit / 2) return false;
    account.charge(bytes);
    const tail: Promise<void> = Promise.resolve(this.#tails.get(connection)).then(async () => {
      if (this.#slice.isExhausted) await this.#slice.yield();
      this.#slice.spend(1, bytes);
      await task();
      account.close();
      if (this.#tails.get(connection) === tail) this.#tails.delete(connection);
    });
    this.#tails.set(connection, tail);
    return true;
  }
}
