/**
 * Decides which writes to make synchronously on the event loop.
 *
 * Dispatching a write to the thread pool wakes two threads, and costs the event loop as much as
 * copying 100 KiB into the page cache. Small writes are therefore always made inline. With larger
 * ones, a single busy file amortizes the cost over all batches that arrived during its previous write,
 * but with hundreds of active files, every batch pays it.
 *
 * A buffered write rarely blocks, but it can when the kernel throttles writers or the file system's
 * journal is full. That stalls the whole node, so slow writes suspend inlining for a long time.
 *
 * Invariant: a slow disk blocks the event loop for about 1/`cooldownFactor` of the time, however
 * long each write takes. Flushes are never inlined (rule B5.9).
 */
import { totalLength } from '../../model/buffer-retention.ts';
import type { Clock } from '../clock.ts';

/** Writes up to this size are inlined however few files are active. */
const smallBytes = 64 * 1024;
/** Many files are active if more than this many writes lie between two writes to the same file. */
const minWriteDistance = 32;
/** The allowed average duration. A single write can take longer if the process is preempted. */
const msPerWrite = 1;
/** Accumulated time above that average at which the cooldown starts. */
const maxExcessMs = 50;
const cooldownFactor = 200;

/** One per file system. */
export class InlineWrites {
  readonly #clock: Pick<Clock, 'now'>;
  /** Larger writes are better copied on another core. */
  readonly #maxBytes: number;
  #count = 0;
  #excessMs = 0;
  #cooldownUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'now'>, maxBytes: number) {
    this.#clock = clock;
    this.#maxBytes = maxBytes;
  }

  /** Returns the next write sequence number, counted across all files. */
  next(): number {
    return ++this.#count;
  }

  /** `distance` is the difference in sequence numbers from the file's previous write. */
  allows(buffers: readonly Uint8Array[], distance: number): boolean {
    const bytes = totalLength(buffers);
    if (bytes > this.#maxBytes || (bytes > smallBytes && distance <= minWriteDistance))
      return false;
    return this.#clock.now() >= this.#cooldownUntilMs;
  }

  /** Runs an allowed write and records its duration, even if it fails. */
  timed(write: () => number): number {
    const startMs = this.#clock.now();
    try {
      return write();
    } finally {
      this.#recordDuration(this.#clock.now() - startMs);
    }
  }

  #recordDuration(ms: number): void {
    this.#excessMs = Math.max(0, this.#excessMs + ms - msPerWrite);
    if (this.#excessMs <= maxExcessMs) return;
    this.#cooldownUntilMs = this.#clock.now() + this.#excessMs * cooldownFactor;
    this.#excessMs = 0;
  }
}
