/**
 * Records that are at hand are handed out without waiting for anything, and a handler may wait for nothing either.
 * No timer fires meanwhile: without a turn for the rest of the process no heartbeat and no commit would be sent,
 * the session would end, and the member begin with the same records again, for ever.
 */
import type { Clock } from '../../proto/ports/clock.ts';

/** The process has a turn after twice as long at the latest, once the record in hand is handled. */
const turnMs = 10;

export class Turns {
  readonly #clock: Clock;
  #askedMs = Number.NEGATIVE_INFINITY;
  /** The turn that was asked for then, until it has come. */
  #asked: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** What to wait for before the next record; nothing where the process has had its turns anyway. */
  owed(nowMs: number): Promise<void> | undefined {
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
}
