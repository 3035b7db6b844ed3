/**
 * A backoff shared by the partitions of one reader, so that those that fail together retry in one
 * request. With independent jitter, a dead broker would be dialed once per partition, several times
 * a second.
 */
import {
  type BackoffPolicy,
  backoffCeilingMs,
  backoffDelayMs,
} from '../../proto/runtime/backoff.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import type { ClientRuntime } from '../connection/connection-pool.ts';

export class SharedBackoff {
  readonly #runtime: ClientRuntime;
  readonly #policy: BackoffPolicy;
  readonly #signal: AbortSignal;
  /** Keyed by backoff ceiling, so that a first failure does not join a long delay. */
  readonly #running = new Map<number, Promise<void>>();

  constructor(runtime: ClientRuntime, policy: BackoffPolicy, signal: AbortSignal) {
    this.#runtime = runtime;
    this.#policy = policy;
    this.#signal = signal;
  }

  /**
   * Starts or joins the delay for `failures` consecutive failures. Rejects when the signal aborts.
   */
  wait(failures: number): Promise<void> {
    const ceiling = backoffCeilingMs(failures, this.#policy);
    const running = this.#running.get(ceiling);
    if (running !== undefined) return running;
    const { clock, random } = this.#runtime;
    const ms = backoffDelayMs(random, failures, this.#policy);
    const delay = sleep(clock, ms, this.#signal).finally(() => this.#running.delete(ceiling));
    this.#running.set(ceiling, delay);
    return delay;
  }
}
