/** How much of what was sent together one turn places: more would hold up the event loop. */
import type { Clock } from '../../proto/runtime/clock.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';

/** A millisecond's work at most, of large records and of small ones. */
const bytesMax = 1024 * 1024;
const countMax = 4096;

export class TurnShare {
  /** Something may be placed in the next turn that could not be in this one. */
  readonly renewSoon: () => void;
  #bytes = 0;
  #count = 0;

  /** `renewed` is called in the turn after one that has placed something, or was asked to call. */
  constructor(clock: Clock, renewed: () => void) {
    this.renewSoon = oncePerTick(clock, () => {
      this.#bytes = 0;
      this.#count = 0;
      renewed();
    });
  }

  get isUsedUp(): boolean {
    return this.#bytes >= bytesMax || this.#count >= countMax;
  }

  /** What this turn may still place. */
  get left(): { readonly bytes: number; readonly count: number } {
    return { bytes: bytesMax - this.#bytes, count: countMax - this.#count };
  }

  /** So many records of so many bytes are placed in this turn. */
  count(records: number, bytes: number): void {
    this.#count += records;
    this.#bytes += bytes;
    this.renewSoon();
  }
}
