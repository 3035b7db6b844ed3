import { limits } from '../../../proto/model/limits.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { TimeSlice, yieldToEventLoop } from '../../../proto/runtime/time-slicing.ts';

/**
 * Keeps each connection's produce requests in order while one of them waits for a batch to be
 * validated on the worker thread, for a busy log, or for its next turn. Other connections do not wait.
 */
export class ValidationQueue {
  readonly #budget = new MemoryBudget(limits.maxUnvalidatedBytes);
  /** The completion of each waiting connection's last request. */
  readonly #tails = new Map<string, Promise<void>>();
  /** Keeps a long backlog from being appended in a single tick. */
  readonly #slice: TimeSlice;
  readonly #clock: Clock;
  #lastTurn = Promise.resolve();

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#slice = new TimeSlice(clock, { maxItems: 256, maxBytes: limits.maxBatchBytes });
  }

  isWaiting(connection: string): boolean {
    return this.#tails.has(connection);
  }

  /** Whether the connection has requests in a queue that is at least a quarter full. */
  isBacklogged(connection: string): boolean {
    return this.#budget.used >= this.#budget.limit / 4 && this.isWaiting(connection);
  }

  /** Resolves in a later tick, for one caller per tick. */
  nextTurn(): Promise<void> {
    this.#lastTurn = this.#lastTurn.then(() => yieldToEventLoop(this.#clock));
    return this.#lastTurn;
  }

  /** Runs `task`, which must not reject, after the connection's earlier ones. Returns false if full. */
  tryAdd(
    connection: string,
    bytes: number,
    task: () => Promise<void>,
    principal?: { readonly name: string },
  ): boolean {
    const account = this.#budget.open(connection, principal);
    if (!account.hasRoom || account.connectionUsed >= this.#budget.limit / 2) return false;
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
