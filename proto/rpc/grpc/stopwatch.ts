/**
 * Measures the event-loop time of requests: from `start` until the callback and its microtasks end,
 * and again in each later slice that continues the same activity. It reads the ordinary clock, since
 * CPU time would cost a system call per request.
 */
import { carryCharge, whenCallbackEnds } from '../../runtime/activity.ts';
import type { Clock } from '../../runtime/clock.ts';

interface TimeAccount {
  charge(usedMs: number, nowMs: number): void;
}

/** A longer stretch is probably a pause of the process. */
const maxChargeMs = 500;

export class Stopwatch {
  readonly #clock: Clock;
  #account: TimeAccount | undefined;
  #sinceMs = 0;
  #isStopQueued = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  start(account: TimeAccount, nowMs = this.#clock.now()): void {
    this.stop(nowMs);
    this.#account = account;
    this.#sinceMs = nowMs;
    carryCharge({ resume: () => this.start(account), stop: () => this.stop() });
    if (!this.#isStopQueued) whenCallbackEnds(this.#onCallbackEnded);
    this.#isStopQueued = true;
  }

  /** Charges the running account, if there is one. Returns the time. */
  stop(nowMs = this.#clock.now()): number {
    this.#account?.charge(Math.min(nowMs - this.#sinceMs, maxChargeMs), nowMs);
    this.#account = undefined;
    carryCharge(undefined);
    return nowMs;
  }

  readonly #onCallbackEnded = (): void => {
    this.#isStopQueued = false;
    this.stop();
  };
}
