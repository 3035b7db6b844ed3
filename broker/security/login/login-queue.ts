/**
 * Limits what unauthenticated clients can make a node compute.
 *
 * Password hashes and signature checks run on the thread pool that also flushes the logs. They run
 * one at a time and for at most half of the time, so a flood cannot hold up a flush. Addresses take
 * turns, so a flooding address delays another's login by only one check.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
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
  readonly #thread: FairSemaphore;
  readonly #busyTime: TokenBucket;
  readonly #waitingByHost = new Map<string, number>();
  #waiting = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#thread = new FairSemaphore(clock, { each: 1, total: 1 });
    this.#busyTime = new TokenBucket(clock, busyMsPerSecond, 1_000);
  }

  /** Runs an expensive check when it is the host's turn. Rejects with OVERLOADED if too many wait. */
  run<Result>(host: string, check: () => Promise<Result>): Promise<Result> {
    return this.wait(host, () => this.#thread.run(host, () => this.#runPaced(check)));
  }

  /** Counts a login that waits for something else against the limits, without blocking others. */
  async wait<Result>(host: string, start: () => Promise<Result>): Promise<Result> {
    const waiting = this.#waitingByHost.get(host) ?? 0;
    // A host's share shrinks as the queue fills, which leaves capacity for the hosts that come later.
    if (waiting >= Math.min(loginLimits.maxWaitingPerHost, loginLimits.maxWaiting - this.#waiting))
      throw new HighwaterError(
        'OVERLOADED',
        'too many logins are waiting to be checked; retry later',
      );
    this.#count(host, 1);
    try {
      return await start();
    } finally {
      this.#count(host, -1);
    }
  }

  #count(host: string, change: number): void {
    const waiting = (this.#waitingByHost.get(host) ?? 0) + change;
    if (waiting === 0) this.#waitingByHost.delete(host);
    else this.#waitingByHost.set(host, waiting);
    this.#waiting += change;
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
