/** Exponential backoff. Jitter keeps callers that failed together from retrying together. */
import type { Random } from './random.ts';

export interface BackoffPolicy {
  /** The delay ceiling after the first failure. It doubles with each further failure. */
  readonly minMs: number;
  /** The value at which the ceiling stops growing. */
  readonly maxMs: number;
  /**
   * `full` draws a delay between `minMs` and the ceiling; `equal` draws it from the upper half
   * below the ceiling.
   *
   * @defaultValue 'full'
   */
  readonly jitter?: 'full' | 'equal';
}

/** Counts consecutive failures and returns the delay before each retry. */
export class Backoff {
  readonly #policy: BackoffPolicy;
  readonly #random: Random | undefined;
  #failures = 0;

  /** Without `random` there is no jitter, and each delay equals its ceiling. */
  constructor(policy: BackoffPolicy, random?: Random) {
    this.#policy = policy;
    this.#random = random;
  }

  /** Records a failure and returns how long to wait before the next attempt. */
  nextDelayMs(): number {
    this.#failures++;
    return this.#random === undefined
      ? backoffCeilingMs(this.#failures, this.#policy)
      : backoffDelayMs(this.#random, this.#failures, this.#policy);
  }

  /** Returns to the shortest delay, typically after a success. */
  reset(): void {
    this.#failures = 0;
  }
}

/** Draws the delay after `failures` consecutive failures, for callers that keep their own count. */
export function backoffDelayMs(random: Random, failures: number, policy: BackoffPolicy): number {
  const ceilingMs = backoffCeilingMs(failures, policy);
  if (policy.jitter === 'equal')
    return Math.min(ceilingMs, ceilingMs / 2 + random.below(Math.ceil(ceilingMs / 2) + 1));
  return policy.minMs + random.below(Math.max(1, Math.ceil(ceilingMs - policy.minMs + 1)));
}

/** The longest delay after `failures` consecutive failures, counted from 1. */
export function backoffCeilingMs(failures: number, { minMs, maxMs }: BackoffPolicy): number {
  return Math.min(maxMs, minMs * 2 ** Math.min(20, Math.max(0, failures - 1)));
}
