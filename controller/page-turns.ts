/**
 * Long pages of events are answered one after the other, with everything else in between. Each takes milliseconds
 * to encode: those of a thousand readers in one go would keep a controller from being heard until it is voted out.
 *
 * No more wait here than the streams of the links let be unanswered.
 */
import { HighwaterError } from '../proto/model/errors.ts';
import { Queue } from '../proto/model/queue.ts';
import type { Clock } from '../proto/runtime/clock.ts';

/** What a reader that keeps up is told; it does not wait. */
const shortEventsMax = 20;
/** Also spares a broker, which reads and writes each page again, with the answers to its heartbeats behind them. */
const gapMs = 10;

interface Waiting {
  readonly untilMs: number;
  resolve(): void;
  reject(error: HighwaterError): void;
}

export class PageTurns {
  readonly #clock: Clock;
  readonly #waiting = new Queue<Waiting>();
  #isBusy = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when a page of so many events may be answered. */
  take(events: number, deadlineMs: number): Promise<void> {
    if (events <= shortEventsMax) return Promise.resolve();
    // The other half is for the way: in a long line each page would else be made just too late.
    const untilMs = this.#clock.now() + deadlineMs / 2;
    return new Promise((resolve, reject) => {
      this.#waiting.push({ untilMs, resolve, reject });
      if (!this.#isBusy) this.#next();
    });
  }

  #next(): void {
    let next = this.#waiting.shift();
    while (next !== undefined && next.untilMs < this.#clock.now()) {
      next.reject(new HighwaterError('OVERLOADED', 'too many readers wait for events'));
      next = this.#waiting.shift();
    }
    this.#isBusy = next !== undefined;
    if (next === undefined) return;
    next.resolve();
    this.#clock.after(gapMs, () => this.#next());
  }
}
