/**
 * Detects a hung disk, which would otherwise leave a leader alive but unable to store anything
 * (rule hung-flush-is-fatal). Every write, flush and commit is tracked, using a single timer.
 *
 * Time during which the process itself was paused does not count, because the operation's
 * completion may be queued right behind that timer.
 */
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';

export interface IoWatchdogOptions {
  readonly clock: Clock;
  readonly stalledMs: number;
  /** While true, operations may be waiting for something other than the disk, so none is fatal. */
  readonly isExcused?: () => boolean;
  /** The oldest operation has been in flight for `stalledMs`: the node should fence itself. */
  onStalled(ms: number): void;
  /** The oldest operation has been in flight for twice `stalledMs`. */
  onDead(ms: number): void;
}

export class IoWatchdog {
  readonly #options: IoWatchdogOptions;
  /** The start times of in-flight operations by ID, oldest first. */
  readonly #startTimes = new Map<number, number>();
  #lastId = 0;
  #timer: Timer | undefined;
  #isStalled = false;

  constructor(options: IoWatchdogOptions) {
    this.#options = options;
  }

  /** True from `onStalled` until the overdue operations complete. */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** Tracks `operation` until it settles, and returns it unchanged. */
  watch<Result>(operation: Promise<Result>): Promise<Result> {
    const id = this.begin();
    const ended = (): void => this.end(id);
    operation.then(ended, ended);
    return operation;
  }

  /** Starts tracking an operation. Pass the returned ID to `end`, whether it succeeds or fails. */
  begin(): number {
    const id = ++this.#lastId;
    this.#startTimes.set(id, this.#options.clock.now());
    this.#scheduleCheck();
    return id;
  }

  end(id: number): void {
    this.#startTimes.delete(id);
    if (this.#startTimes.size === 0) this.#isStalled = false;
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#startTimes.clear();
  }

  #scheduleCheck(): void {
    if (this.#timer !== undefined) return;
    const { clock, stalledMs } = this.#options;
    const dueMs = clock.now() + stalledMs / 4;
    this.#timer = clock.after(stalledMs / 4, () => {
      this.#timer = undefined;
      const nowMs = clock.now();
      for (const [id, startMs] of this.#startTimes)
        this.#startTimes.set(id, Math.min(nowMs, startMs + nowMs - dueMs));
      this.#checkOldest();
      if (this.#startTimes.size > 0) this.#scheduleCheck();
    });
  }

  #checkOldest(): void {
    const { clock, stalledMs } = this.#options;
    for (const startMs of this.#startTimes.values()) {
      const ms = clock.now() - startMs;
      if (ms >= 2 * stalledMs && this.#options.isExcused?.() !== true) this.#options.onDead(ms);
      else if (ms < stalledMs) this.#isStalled = false;
      else if (!this.#isStalled) {
        this.#isStalled = true;
        this.#options.onStalled(ms);
      }
      return; // The first is the oldest.
    }
  }
}
