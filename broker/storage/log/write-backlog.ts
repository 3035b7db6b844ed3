/**
 * A batch takes about this much memory besides its bytes, most of it on the heap. A budget of bytes alone
 * would admit enough tiny batches to exhaust the heap.
 */
const overheadBytesPerBatch = 512;
/** The bounds of the limit on batches. A larger budget does not come with a larger heap. */
const batchLimit = { min: 4_096, max: 262_144 };

/** Counts the unstored bytes and batches of all logs, and lets callers wait for the backlog to drain. */
export class WriteBacklog {
  readonly #maxBytes: number;
  readonly #maxBatches: number;
  #used = 0;
  #batches = 0;
  readonly #waiters = new Set<{ isReady(): boolean; resolve(): void }>();
  #hasFailed = false;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.#maxBatches = Math.min(
      batchLimit.max,
      Math.max(batchLimit.min, maxBytes / overheadBytesPerBatch),
    );
  }

  get used(): number {
    return this.#used;
  }

  get isHalfUsed(): boolean {
    return this.#used * 2 > this.#maxBytes || this.#batches * 2 > this.#maxBatches;
  }

  hasCapacity(bytes: number): boolean {
    return this.#used + bytes <= this.#maxBytes && this.#batches < this.#maxBatches;
  }

  /** Both may be negative. Callers update their own count first, since `isReady` may read it. */
  add(bytes: number, batches: number): void {
    this.#used += bytes;
    this.#batches += batches;
    this.#wakeWaiters();
  }

  /** Resolves when at most half is used and `isReady()` holds, or when storage has failed. */
  whenHalfFree(isReady: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.add({ isReady, resolve });
      this.#wakeWaiters();
    });
  }

  /** Releases all current and future waiters, because the backlog will never drain. */
  fail(): void {
    this.#hasFailed = true;
    this.#wakeWaiters();
  }

  #wakeWaiters(): void {
    if (this.#waiters.size === 0 || (this.isHalfUsed && !this.#hasFailed)) return;
    for (const waiter of this.#waiters) {
      if (!this.#hasFailed && !waiter.isReady()) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }
}
