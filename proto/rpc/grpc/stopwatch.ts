/**
 * Measures the event-loop time of requests: from `start` until the callback and its microtasks end,
 * and again in each later slice that continues the same activity. It reads the ordinary clock, since
 * CPU time would cost a system call per request.
 */
import { carryCharge } from '../../runtime/activity.ts';
import type { Clock } from '../../runtime/clock.ts';

interface TimeAccount {
  charge(usedMs: number, nowMs: number): void;
}

/** A longer stretch is probably a pause of the process. */
const maxChargeMs = 500;
const resolved = Promise.resolve();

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
    if (!this.#isStopQueued) void resolved.then(this.#stopAfterMicrotasks);
    this.#isStopQueued = true;
  }

  /** Charges the running account, if there is one. Returns the time. */
  stop(nowMs = this.#clock.now()): number {
    this.#account?.charge(Math.min(nowMs - this.#sinceMs, maxChargeMs), nowMs);
    this.#account = undefined;
    carryCharge(undefined);
    return nowMs;
  }

  /** A `nextTick` callback that a microtask queues runs when no microtask is left. */
  readonly #stopAfterMicrotasks = (): void => process.nextTick(this.#onCallbackEnded);

  readonly #onCallbackEnded = (): void => {
    this.#isStopQueued = false;
    this.stop();
  };
}
