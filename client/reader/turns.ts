/**
 * Records that are at hand are handed out without waiting for anything, and a handler may wait for nothing either.
 * No timer fires meanwhile: without a turn for the rest of the process no heartbeat and no commit would be sent,
 * the session would end, and the member begin with the same records again, for ever. A reader would do that to
 * the members in its process.
 *
 * One turn is not enough behind a record that kept the process busy for long: a heartbeat takes several to leave and
 * be answered, and would take as many records. So there is a rest, a small part of that time.
 */
import type { Clock } from '../../proto/runtime/clock.ts';

/** The process has a turn after twice as long at the latest, once the record in hand is handled. */
const turnMs = 10;
/** A timer of so long that is late by as much again shows that the process was busy. */
const lookMs = 100;
const rest = { part: 1 / 50, msMax: 200 };

export class Turns {
  readonly #clock: Clock;
  #askedMs = Number.NEGATIVE_INFINITY;
  /** The turn that was asked for then, until it has come. */
  #asked: Promise<void> | undefined;
  /** Until its timer has fired, and the rest is over where that was late. */
  #look: { readonly sinceMs: number; readonly over: Promise<void> } | undefined;
  #endLook: (() => void) | undefined;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** What to wait for before asking again; nothing where the process has had its turns, and the next record may begin. */
  owed(nowMs = this.#clock.now()): Promise<void> | undefined {
    if (this.#isClosed) return undefined;
    this.#look ??= { sinceMs: nowMs, over: this.#restIfLate(nowMs) };
    if (nowMs - this.#look.sinceMs >= 2 * lookMs) return this.#look.over;
    if (nowMs - this.#askedMs < turnMs) return undefined;
    if (this.#asked !== undefined) return this.#asked;
    this.#askedMs = nowMs;
    this.#asked = new Promise((resolve) => {
      this.#clock.soon(() => {
        this.#asked = undefined;
        resolve();
      });
    });
    return undefined;
  }

  /** Nothing is handed out any more: no timer keeps a process that has nothing else to do. */
  close(): void {
    this.#isClosed = true;
    this.#endLook?.();
  }

  #restIfLate(sinceMs: number): Promise<void> {
    return new Promise((resolve) => {
      const goOn = (): void => {
        timer.cancel();
        this.#look = undefined;
        resolve();
      };
      this.#endLook = goOn;
      let timer = this.#clock.after(lookMs, () => {
        const tookMs = this.#clock.now() - sinceMs;
        if (tookMs < 2 * lookMs) goOn();
        else timer = this.#clock.after(Math.min(tookMs * rest.part, rest.msMax), goOn);
      });
    });
  }
}
