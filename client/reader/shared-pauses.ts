/**
 * Pauses between attempts, shared by the partitions of one reader. Those that fail together try again together, in
 * one message or over one new connection: with a pause drawn for each, a broker that is down would be called as
 * many times as it has partitions, several times a second.
 */
import {
  type BackoffPolicy,
  backoffCeilingMs,
  backoffDelayMs,
} from '../../proto/runtime/backoff.ts';
import type { ClientRuntime } from '../connection/connection-pool.ts';
import { sleep } from '../waiting.ts';

export class SharedPauses {
  readonly #machine: ClientRuntime;
  readonly #bounds: BackoffPolicy;
  readonly #signal: AbortSignal;
  /** By the longest that each may have been: who fails for the first time does not wait with who has for long. */
  readonly #running = new Map<number, Promise<void>>();

  constructor(machine: ClientRuntime, bounds: BackoffPolicy, signal: AbortSignal) {
    this.#machine = machine;
    this.#bounds = bounds;
    this.#signal = signal;
  }

  /** The pause after so many failures in a row, or the rest of it; rejects with CANCELLED once the signal aborts. */
  after(failures: number): Promise<void> {
    const ceiling = backoffCeilingMs(failures, this.#bounds);
    const running = this.#running.get(ceiling);
    if (running !== undefined) return running;
    const { clock, random } = this.#machine;
    const ms = backoffDelayMs(random, failures, this.#bounds);
    const begun = sleep(clock, ms, this.#signal).finally(() => this.#running.delete(ceiling));
    this.#running.set(ceiling, begun);
    return begun;
  }
}
