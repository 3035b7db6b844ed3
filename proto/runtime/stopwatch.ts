/**
 * Measures the event-loop time of work: from `start` until the callback and its microtasks end. A
 * principal is also charged for each later callback that continues the same activity. It reads the
 * ordinary clock, since CPU time would cost a system call per request.
 */
import { carryCharge, whenCallbackEnds } from './activity.ts';
import type { Clock } from './clock.ts';

interface TimeAccount {
  readonly payer: object | undefined;
  charge(usedMs: number, nowMs: number): void;
}

/** A longer stretch is probably a pause of the process. */
const maxChargeMs = 500;

export class Stopwatch<Account extends TimeAccount> {
  readonly #clock: Clock;
  #account: Account | undefined;
  #sinceMs = 0;
  #isStopQueued = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The account that is being charged. */
  get account(): Account | undefined {
    return this.#account;
  }

  runningMs(nowMs: number): number {
    return nowMs - this.#sinceMs;
  }

  start(account: Account, nowMs = this.#clock.now()): void {
    this.stop(nowMs);
    this.#account = account;
    this.#sinceMs = nowMs;
    if (account.payer !== undefined)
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
