/** Counts the unstored bytes of all logs, and lets callers wait for the backlog to drain. */
export class WriteBacklog {
  readonly #maxBytes: number;
  #used = 0;
  readonly #waiters = new Set<{ isReady(): boolean; resolve(): void }>();
  #hasFailed = false;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get used(): number {
    return this.#used;
  }

  get isHalfUsed(): boolean {
    return this.#used * 2 > this.#maxBytes;
  }

  hasCapacity(bytes: number): boolean {
    return this.#used + bytes <= this.#maxBytes;
  }

  /** `bytes` may be negative. Callers update their own count first, since `isReady` may read it. */
  add(bytes: number): void {
    this.#used += bytes;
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
