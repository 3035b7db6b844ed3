/**
 * Work on logs that goes on beside everything else, such as compaction and scrub. A long chunk has its
 * throttle; before the files are closed all of it is stopped and waited for.
 */
import type { TokenBucket } from '../../proto/runtime/token-bucket.ts';

/** One per data directory. */
export class BackgroundWork {
  readonly #running = new Map<Promise<unknown>, TokenBucket | undefined>();
  #isClosed = false;

  /** Runs a chunk; undefined once the directory is closing. */
  async run<Result>(
    throttle: TokenBucket | undefined,
    work: () => Promise<Result>,
  ): Promise<Result | undefined> {
    if (this.#isClosed) return undefined;
    const running = work();
    this.#running.set(running, throttle);
    try {
      return await running;
    } finally {
      this.#running.delete(running);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const throttle of this.#running.values()) throttle?.close();
    await Promise.allSettled(this.#running.keys());
  }
}
