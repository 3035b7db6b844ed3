/**
 * Decides which writes and reads to make synchronously on the event loop.
 *
 * Dispatching a write to the thread pool wakes two threads, and costs the event loop as much as
 * copying 100 KiB into the page cache. Small writes are therefore always made inline. With larger
 * ones, a single busy file amortizes the cost over all batches that arrived during its previous write,
 * but with hundreds of active files, every batch pays it.
 *
 * A buffered write rarely blocks, but it can when the kernel throttles writers or the file system's
 * journal is full. So can a read from the page cache, which updates the file's access time and may
 * start read-ahead. That stalls the whole node, so slow calls suspend inlining for a long time.
 *
 * Invariant: a slow disk blocks the event loop for about 1/`cooldownFactor` of the time, however
 * long each call takes. Flushes are never inlined (rule hung-flush-is-fatal).
 */
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';

/** Writes up to this size are inlined however few files are active. */
const smallBytes = 64 * 1024;
/** Many files are active if more than this many writes lie between two writes to the same file. */
const minWriteDistance = 32;
/** The allowed average durations. A single call can take longer if the process is preempted. */
const msPerCall = { write: 1, read: 4 };
/** Accumulated time above that average at which the cooldown starts. */
const maxExcessMs = 50;
const cooldownFactor = 200;

/** One per file system. */
export class InlineIo {
  readonly writes: Cooldown;
  readonly reads: Cooldown;
  /** Larger writes are better copied on another core. */
  readonly #maxWriteBytes: number;
  #writeCount = 0;

  constructor(clock: Pick<Clock, 'now'>, maxWriteBytes: number) {
    this.writes = new Cooldown(clock, msPerCall.write);
    this.reads = new Cooldown(clock, msPerCall.read);
    this.#maxWriteBytes = maxWriteBytes;
  }

  /** Returns the next write sequence number, counted across all files. */
  nextWrite(): number {
    return ++this.#writeCount;
  }

  /** `distance` is the difference in sequence numbers from the file's previous write. */
  allowsWrite(buffers: readonly Uint8Array[], distance: number): boolean {
    const bytes = totalLength(buffers);
    if (bytes > this.#maxWriteBytes || (bytes > smallBytes && distance <= minWriteDistance))
      return false;
    return !this.writes.isActive;
  }
}

/** Times one kind of call, and says when those must go to the thread pool for a while. */
class Cooldown {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #averageMs: number;
  #excessMs = 0;
  #untilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'now'>, averageMs: number) {
    this.#clock = clock;
    this.#averageMs = averageMs;
  }

  get isActive(): boolean {
    return this.#clock.now() < this.#untilMs;
  }

  /** Runs an allowed call and records its duration, even if it fails. */
  timed(call: () => number): number {
    const startMs = this.#clock.now();
    try {
      return call();
    } finally {
      this.#recordDuration(this.#clock.now() - startMs);
    }
  }

  #recordDuration(ms: number): void {
    this.#excessMs = Math.max(0, this.#excessMs + ms - this.#averageMs);
    if (this.#excessMs <= maxExcessMs) return;
    this.#untilMs = this.#clock.now() + this.#excessMs * cooldownFactor;
    this.#excessMs = 0;
  }
}
