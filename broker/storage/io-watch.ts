/**
 * Notices a disk that does not answer (rule B5.9): a hung flush would keep a dead leader alive. Every
 * write, flush and commit is watched; one timer runs while any is in flight. Time in which the process
 * itself stood still is not the disk's: its answer may be waiting behind that timer.
 */
import type { Clock, Timer } from '../../proto/runtime/clock.ts';

/** What happens when an operation takes too long. */
export interface IoWatchdogOptions {
  readonly clock: Clock;
  readonly stalledMs: number;
  /** The oldest operation has been in flight for `stalledMs`: the node should fence itself. */
  onStalled(ms: number): void;
  /** Twice as long: the disk is taken for dead. */
  onDead(ms: number): void;
}

export class IoWatchdog {
  readonly #options: IoWatchdogOptions;
  /** When each operation in flight began; a Map keeps the order. */
  readonly #began = new Map<number, number>();
  #lastBegun = 0;
  #timer: Timer | undefined;
  #isStalled = false;

  constructor(options: IoWatchdogOptions) {
    this.#options = options;
  }

  /** From `onStalled` until the disk has answered what was so late. */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** The promise as it is; watched until it settles. */
  watch<Result>(operation: Promise<Result>): Promise<Result> {
    const begun = this.begin();
    const ended = (): void => this.end(begun);
    operation.then(ended, ended);
    return operation;
  }

  /** An operation begins; whoever says so says with the returned number that it has ended. */
  begin(): number {
    const begun = ++this.#lastBegun;
    this.#began.set(begun, this.#options.clock.now());
    this.#arm();
    return begun;
  }

  /** The operation has ended, well or badly. */
  end(begun: number): void {
    this.#began.delete(begun);
    if (this.#began.size === 0) this.#isStalled = false;
  }

  /** Nothing is told any more. */
  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#began.clear();
  }

  #arm(): void {
    if (this.#timer !== undefined) return;
    const { clock, stalledMs } = this.#options;
    const dueMs = clock.now() + stalledMs / 4;
    this.#timer = clock.after(stalledMs / 4, () => {
      this.#timer = undefined;
      const nowMs = clock.now();
      for (const [begun, began] of this.#began)
        this.#began.set(begun, Math.min(nowMs, began + nowMs - dueMs));
      this.#look();
      if (this.#began.size > 0) this.#arm();
    });
  }

  #look(): void {
    const { clock, stalledMs } = this.#options;
    for (const began of this.#began.values()) {
      const ms = clock.now() - began;
      if (ms >= 2 * stalledMs) this.#options.onDead(ms);
      else if (ms < stalledMs) this.#isStalled = false;
      else if (!this.#isStalled) {
        this.#isStalled = true;
        this.#options.onStalled(ms);
      }
      return; // The first is the oldest.
    }
  }
}
