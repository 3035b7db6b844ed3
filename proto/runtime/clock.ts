/**
 * The source of time and timers. Only implementations of this port use `Date`, `performance` and
 * `setTimeout`, so a simulated cluster can run on virtual time.
 */
export interface Clock {
  /** Monotonic milliseconds since an arbitrary origin. All timeouts are based on this. */
  now(): number;
  /** Milliseconds since the Unix epoch. May jump, so use it only for timestamps and retention. */
  wall(): number;
  /** Calls `callback` once, after at least `ms`. It runs late if the process stalls. */
  after(ms: number, callback: () => void): Timer;
  /** Calls `callback` at the end of the current event-loop tick, like `setImmediate`. */
  soon(callback: () => void): void;
  /**
   * Like `soon`, for the stages that turn a tick's input into output. A stage that another one
   * schedules runs in the same tick, where `soon` would poll for I/O in between. Use `outputStages`.
   */
  readonly stage?: (callback: () => void) => void;
  /**
   * For the simulator, where work takes no time. The scheduler calls this wherever work may yield. A
   * result ends the slice there, and is the number of milliseconds until the work continues.
   */
  readonly preempt?: (() => number | undefined) | undefined;
}

export interface Timer {
  /** Prevents the callback from running. Does nothing if it has already run. */
  cancel(): void;
}

/**
 * A single timer for the earliest of many deadlines. Later deadlines are not remembered, so `onDue`
 * must check what has expired and arm the timer again.
 */
export class DeadlineTimer {
  readonly #clock: Clock;
  readonly #onDue: () => void;
  #armed: { readonly atMs: number; readonly timer: Timer } | undefined;

  constructor(clock: Clock, onDue: () => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** Ensures that `onDue` is scheduled for `atMs` or earlier. */
  arm(atMs: number): void {
    if (this.#armed !== undefined && this.#armed.atMs <= atMs) return;
    this.cancel();
    const timer = this.#clock.after(Math.max(0, atMs - this.#clock.now()), () => {
      this.#armed = undefined;
      this.#onDue();
    });
    this.#armed = { atMs, timer };
  }

  cancel(): void {
    this.#armed?.timer.cancel();
    this.#armed = undefined;
  }
}

/** When to stop waiting, so that a specific error reaches the client before its own deadline. */
export function responseDeadline(
  { deadlineMs }: { readonly deadlineMs: number },
  clock: Clock,
): number {
  const nowMs = clock.now();
  return nowMs + 0.9 * (deadlineMs - nowMs);
}
