/**
 * Which writes the event loop makes itself. Handing one to the thread pool wakes two threads, and costs the
 * loop as much as copying a hundred KiB into the page cache. A busy file spreads that over all that gathered
 * during its last write; where hundreds of files take turns, every batch pays it.
 *
 * Such a write waits for no disk as a rule, but it may: where the kernel holds back writers, or the journal of
 * the file system is full. Then the whole node waits, and so all writes go to the pool again for long.
 *
 * Invariant: of the time in which a disk is slow the loop loses about one part in `restFactor`, however long
 * a single write takes. Flushes are never made here (rule B5.9).
 */
import { totalLength } from '../../model/buffer-retention.ts';
import type { Clock } from '../clock.ts';

/** A file is one of many if so many writes were made since its last one. */
const crowd = 32;
/** On average; a write in which the process was put aside for another takes some more. */
const msPerWrite = 1;
/** What writes may take beyond that, together or one alone. */
const excessMsMax = 50;
const restFactor = 200;

/** One per file system. */
export class InlineWrites {
  readonly #clock: Pick<Clock, 'now'>;
  /** Beyond it the copy is better made on another processor. */
  readonly #bytesMax: number;
  #count = 0;
  #excessMs = 0;
  #restsUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'now'>, bytesMax: number) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
  }

  /** Numbers the writes to all files. */
  next(): number {
    return ++this.#count;
  }

  /** `since`: how many writes ago that file had its last one. */
  allows(buffers: readonly Uint8Array[], since: number): boolean {
    if (since <= crowd || this.#clock.now() < this.#restsUntilMs) return false;
    return totalLength(buffers) <= this.#bytesMax;
  }

  /** Makes a write that was allowed. One that fails may have taken long too. */
  timed(write: () => number): number {
    const beganMs = this.#clock.now();
    try {
      return write();
    } finally {
      this.#took(this.#clock.now() - beganMs);
    }
  }

  #took(ms: number): void {
    this.#excessMs = Math.max(0, this.#excessMs + ms - msPerWrite);
    if (this.#excessMs <= excessMsMax) return;
    this.#restsUntilMs = this.#clock.now() + this.#excessMs * restFactor;
    this.#excessMs = 0;
  }
}
