/**
 * Flushes flush=os logs in the background, one at a time and in small increments. Otherwise a
 * checkpoint would flush seconds of writes at once, and appends to the file would block for
 * hundreds of milliseconds while the file system allocates blocks.
 *
 * Above a total write rate, throughput matters more than latency, and flushing is left to
 * checkpoints.
 */
import type { Clock } from '../../../proto/runtime/clock.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';

const MiB = 1024 * 1024;
const minFlushBytes = 2 * MiB;
/** A log with more unflushed bytes has fallen behind, and is left to its checkpoint. */
const maxFlushBytes = 16 * MiB;
/**
 * Must be below the rate that a producer reaches while brokers are flushing. Otherwise the flushes
 * would hold the producer just under the threshold and never switch off.
 */
const maxBytesPerSecond = 128 * MiB;
/** A burst of 4 MiB does not count as exceeding the rate. */
const burstMs = (4 * MiB * 1000) / maxBytesPerSecond;

interface FlushableLog {
  flushStored(): Promise<void>;
}

export class BackgroundFlusher {
  /** Only measures the write rate. Nothing waits on it. */
  readonly #writeRate: TokenBucket;
  readonly #due = new Set<FlushableLog>();
  #isRunning = false;

  constructor(clock: Clock) {
    this.#writeRate = new TokenBucket(clock, maxBytesPerSecond, 0);
  }

  /** Called after a log has written `bytes`, bringing its unflushed total to `unflushedBytes`. */
  onWritten(log: FlushableLog, bytes: number, unflushedBytes: number): void {
    this.#writeRate.consume(bytes);
    if (this.#writeRate.waitMs > burstMs) return this.#due.clear();
    if (unflushedBytes < minFlushBytes || unflushedBytes > maxFlushBytes) return;
    this.#due.add(log);
    if (!this.#isRunning) void this.#run();
  }

  stop(): void {
    this.#due.clear();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (const log of this.#due) {
      this.#due.delete(log);
      // The log itself reports a failed flush as fatal.
      await log.flushStored().catch(() => undefined);
    }
    this.#isRunning = false;
  }
}
