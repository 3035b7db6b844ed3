import { limits } from '../../../proto/model/limits/limits.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { type Lane, type Scheduler, schedulerOf } from '../../../proto/runtime/scheduler.ts';

/** The rough cost of appending a request, which keeps a long backlog out of a single tick. */
const requestMicros = 100;
const bytesPerMicro = 500;

/**
 * Keeps each connection's produce requests in order while one of them waits for a batch to be
 * validated on the worker thread, for a busy log, or for its next turn. Other connections do not wait.
 */
export class ValidationQueue {
  readonly #budget = new MemoryBudget(limits.maxUnvalidatedBytes);
  /** The completion of each waiting connection's last request. */
  readonly #tails = new Map<string, Promise<void>>();
  readonly #scheduler: Scheduler;

  constructor(clock: Clock) {
    this.#scheduler = schedulerOf(clock);
  }

  isWaiting(connection: string): boolean {
    return this.#tails.has(connection);
  }

  /** Whether the connection has requests in a queue that is at least a quarter full. */
  isBacklogged(connection: string): boolean {
    return this.#budget.used >= this.#budget.limit / 4 && this.isWaiting(connection);
  }

  /** Runs `task`, which must not reject, after the connection's earlier ones. Returns false if full. */
  tryAdd(
    connection: string,
    bytes: number,
    task: (lane: Lane) => Promise<void>,
    principal?: { readonly name: string },
  ): boolean {
    const account = this.#budget.open(connection, principal);
    if (!account.hasRoom || account.connectionUsed >= this.#budget.limit / 2) return false;
    account.charge(bytes);
    // The request's own lane would retain its connection.
    const lane = this.#scheduler.current;
    const tail: Promise<void> = Promise.resolve(this.#tails.get(connection)).then(async () => {
      if (lane.mustYield(requestMicros + bytes / bytesPerMicro)) await lane.yield();
      await task(lane);
      account.close();
      if (this.#tails.get(connection) === tail) this.#tails.delete(connection);
    });
    this.#tails.set(connection, tail);
    return true;
  }
}
