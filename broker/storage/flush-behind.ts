/**
 * Flushes what logs at `flush=os` have written, one log after the other and a little at a time. Left to
 * the next checkpoint, seconds of writes would go to the disk at once, and whoever writes to a file waits
 * while the file system finds room for its earlier bytes: for hundreds of milliseconds then.
 *
 * Under more than a throttle, all logs together, they are left to their checkpoints: there throughput counts,
 * and not how long one write takes.
 */
import type { Clock } from '../../proto/runtime/clock.ts';

const MiB = 1024 * 1024;
/** So many bytes of a log are worth a flush. */
const flushedAtOnce = 2 * MiB;
/** With so many it was not kept up with. */
const leftToCheckpoint = 16 * MiB;
/**
 * Below what a producer reaches while its brokers also write to their disks: otherwise these writes slow
 * him down to the very throttle they keep up with.
 */
const paceBytesPerMs = (128 * MiB) / 1000;
/** So much may come at once, and is no sign of more. */
const burstMs = (4 * MiB) / paceBytesPerMs;

/** A log whose bytes count as stored before they are flushed. */
export interface BehindTarget {
  readonly files: { readonly unflushedBytes: number };
  flushStored(): Promise<void>;
}

export class BackgroundFlusher {
  readonly #clock: Clock;
  readonly #due = new Set<BehindTarget>();
  #isRunning = false;
  /** At the throttle, all that was written would be written at this time. */
  #pacedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The log has written so many bytes more. */
  onWritten(target: BehindTarget, bytes: number): void {
    if (this.#isAhead(bytes)) return this.#due.clear();
    const { unflushedBytes } = target.files;
    if (unflushedBytes < flushedAtOnce || unflushedBytes > leftToCheckpoint) return;
    this.#due.add(target);
    if (!this.#isRunning) void this.#run();
  }

  stop(): void {
    this.#due.clear();
  }

  #isAhead(bytes: number): boolean {
    const now = this.#clock.now();
    this.#pacedMs = Math.max(this.#pacedMs, now) + bytes / paceBytesPerMs;
    return this.#pacedMs - now > burstMs;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (const target of this.#due) {
      this.#due.delete(target);
      // A flush that fails ends the node, whoever asked for it.
      await target.flushStored().catch(() => undefined);
    }
    this.#isRunning = false;
  }
}
