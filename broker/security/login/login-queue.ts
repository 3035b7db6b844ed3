/**
 * Limits what unauthenticated clients can make a node compute.
 *
 * Password hashes and signature checks run on the thread pool that also flushes the logs. They run
 * one at a time and for at most half of the time, so a flood cannot hold up a flush. Addresses take
 * turns, so a flooding address delays another's login by only one check.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';

/** Each waiting login holds its secret and, over gRPC, up to one flow-control window. */
export const loginLimits = {
  maxWaiting: 256,
  maxWaitingPerHost: 64,
  maxSecretLength: 16 * 1024,
} as const;
const busyMsPerSecond = 500;
/** Charged on top of a failed check, so that a flood gets far less time than a wave of real logins. */
const failurePenaltyMs = 10;

export class LoginQueue {
  readonly #clock: Clock;
  readonly #thread = new Semaphore(1);
  readonly #busyTime: TokenBucket;
  readonly #hosts = new Map<string, { readonly turn: Semaphore; waiting: number }>();
  #waiting = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#busyTime = new TokenBucket(clock, busyMsPerSecond, 1_000);
  }

  /** Runs an expensive check when it is the host's turn. Rejects with OVERLOADED if too many wait. */
  run<Result>(host: string, check: () => Promise<Result>): Promise<Result> {
    return this.#admit(host, (turn) =>
      turn.run(() => this.#thread.run(() => this.#runPaced(check))),
    );
  }

  /** Counts a login that waits for something else against the limits, without blocking others. */
  wait<Result>(host: string, start: () => Promise<Result>): Promise<Result> {
    return this.#admit(host, start);
  }

  async #admit<Result>(host: string, task: (turn: Semaphore) => Promise<Result>): Promise<Result> {
    const entry = this.#hosts.get(host) ?? { turn: new Semaphore(1), waiting: 0 };
    // A host's share shrinks as the queue fills, which leaves capacity for the hosts that come later.
    if (
      entry.waiting >=
      Math.min(loginLimits.maxWaitingPerHost, loginLimits.maxWaiting - this.#waiting)
    )
      throw new HighwaterError(
        'OVERLOADED',
        'too many logins are waiting to be checked; retry later',
      );
    this.#hosts.set(host, entry);
    entry.waiting++;
    this.#waiting++;
    try {
      return await task(entry.turn);
    } finally {
      this.#waiting--;
      if (--entry.waiting === 0) this.#hosts.delete(host);
    }
  }

  async #runPaced<Result>(check: () => Promise<Result>): Promise<Result> {
    await this.#busyTime.take(0);
    const startMs = this.#clock.now();
    try {
      return await check();
    } catch (caught) {
      this.#busyTime.consume(failurePenaltyMs);
      throw caught;
    } finally {
      this.#busyTime.consume(this.#clock.now() - startMs);
    }
  }
}
