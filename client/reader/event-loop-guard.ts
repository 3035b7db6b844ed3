/**
 * Keeps record delivery from starving the event loop.
 *
 * Buffered records are delivered through resolved promises, so a handler that does no I/O would
 * never let a timer fire. Consumers in the process would send no heartbeats or commits, lose their
 * sessions, and reprocess the same records forever.
 *
 * The time here is the application's, which the scheduler does not manage. Yielding alone is not
 * enough either: a heartbeat needs several ticks to be sent and answered, so after a long
 * CPU-bound record, delivery also pauses for a fraction of the time that it took.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';

/** Delivery yields after at most twice this long, plus the time of the current record. */
const sliceMs = 10;
/** The process counts as blocked if a timer of this length takes twice as long to fire. */
const lagCheckMs = 100;
const pauseFraction = 1 / 50;
const maxPauseMs = 200;

export class EventLoopGuard {
  readonly #clock: Clock;
  #sliceStartMs = Number.NEGATIVE_INFINITY;
  /** Pending until the event loop has run once since the slice started. */
  #nextTick: Promise<void> | undefined;
  /** Pending until the lag timer has fired and any resulting pause has ended. */
  #lagCheck: { readonly sinceMs: number; readonly done: Promise<void> } | undefined;
  #endLagCheck: (() => void) | undefined;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a promise to await before calling again, or undefined if a record may be delivered. */
  pendingYield(nowMs = this.#clock.now()): Promise<void> | undefined {
    if (this.#isClosed) return undefined;
    this.#lagCheck ??= { sinceMs: nowMs, done: this.#pauseIfBlocked(nowMs) };
    if (nowMs - this.#lagCheck.sinceMs >= 2 * lagCheckMs) return this.#lagCheck.done;
    if (nowMs - this.#sliceStartMs < sliceMs) return undefined;
    if (this.#nextTick !== undefined) return this.#nextTick;
    this.#sliceStartMs = nowMs;
    this.#nextTick = endOfTick(this.#clock).then(() => {
      this.#nextTick = undefined;
    });
    return undefined;
  }

  /** Cancels the timer, so that it does not keep the process alive. */
  close(): void {
    this.#isClosed = true;
    this.#endLagCheck?.();
  }

  #pauseIfBlocked(sinceMs: number): Promise<void> {
    return new Promise((resolve) => {
      const finish = (): void => {
        timer.cancel();
        this.#lagCheck = undefined;
        resolve();
      };
      this.#endLagCheck = finish;
      let timer = this.#clock.after(lagCheckMs, () => {
        const tookMs = this.#clock.now() - sinceMs;
        if (tookMs < 2 * lagCheckMs) finish();
        else timer = this.#clock.after(Math.min(tookMs * pauseFraction, maxPauseMs), finish);
      });
    });
  }
}
