/**
 * Holds downloads within a byte limit, including those in flight. It has no queue: a caller gets
 * either the value or a promise, and asks again once that has resolved. A waiting reader therefore
 * holds no memory, and the download that one fetch request began serves the next.
 *
 * An entry is *held* until it is released or goes unused for a while, and is not evicted meanwhile.
 * With more readers than fit, some wait, instead of all evicting each other's unread blocks.
 */
import type { Clock } from '../../proto/runtime/clock.ts';

export interface Download<Value> {
  readonly key: string;
  readonly bytes: number;
  readonly load: () => Promise<Value>;
}

interface Entry<Value> {
  readonly bytes: number;
  outcome: Promise<void> | { readonly value: Value } | { readonly error: unknown };
  heldUntilMs: number;
}

/** Also how long a failure is repeated to callers before the download is tried again. */
const holdMs = 1_000;
/** Limits the number of entries, and so of concurrent requests. */
const minEntryBytes = 32 * 1024;

export class DownloadCache<Value extends object> {
  readonly #clock: Clock;
  readonly #maxBytes: number;
  /** Least recently used first. */
  readonly #entries = new Map<string, Entry<Value>>();
  #bytes = 0;
  /** Defined while callers wait for space. */
  #spaceWait: Promise<void> | undefined;
  #endSpaceWait: (() => void) | undefined;

  constructor(clock: Clock, maxBytes: number) {
    this.#clock = clock;
    this.#maxBytes = maxBytes;
  }

  /** Returns and holds the value, throws a recent failure, or returns a promise that never rejects. */
  get(download: Download<Value>): Value | Promise<void> {
    const { key } = download;
    const nowMs = this.#clock.now();
    const entry = this.#entries.get(key);
    if (entry === undefined)
      return this.#spaceWait ?? this.#start(download) ?? this.#waitForSpace();
    const { outcome } = entry;
    if (outcome instanceof Promise) return outcome;
    if ('error' in outcome) {
      if (nowMs < entry.heldUntilMs) throw outcome.error;
      this.#evict(key, entry);
      return this.get(download);
    }
    entry.heldUntilMs = nowMs + holdMs;
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    return outcome.value;
  }

  /** Like `get`, for a value that the caller needs only for the moment. */
  getAndRelease(download: Download<Value>): Value | Promise<void> {
    const value = this.get(download);
    if (!(value instanceof Promise)) this.release(download.key);
    return value;
  }

  /** Starts a download early, if that leaves half of the cache to readers that are waiting. */
  prefetch(download: Download<Value>): void {
    // A reader that waits for space for a large block could be starved by its own read-ahead.
    if (this.#spaceWait !== undefined || this.#entries.has(download.key)) return;
    const nowMs = this.#clock.now();
    let heldBytes = download.bytes;
    for (const { bytes, heldUntilMs } of this.#entries.values())
      if (heldUntilMs > nowMs) heldBytes += bytes;
    if (heldBytes <= this.#maxBytes / 2) void this.#start(download);
  }

  /** Allows the eviction of a value that `get` has just returned. */
  release(key: string): void {
    const entry = this.#entries.get(key);
    if (entry !== undefined) entry.heldUntilMs = -Infinity;
    this.#endSpaceWait?.();
  }

  /** Returns undefined if there is no space. An empty cache accepts any size. */
  #start({ key, bytes: size, load }: Download<Value>): Promise<void> | undefined {
    const bytes = Math.max(size, minEntryBytes);
    const fits = (): boolean => this.#bytes === 0 || this.#bytes + bytes <= this.#maxBytes;
    const nowMs = this.#clock.now();
    for (const [otherKey, other] of this.#entries) {
      if (fits()) break;
      if (other.heldUntilMs <= nowMs) this.#evict(otherKey, other);
    }
    if (!fits()) return undefined;
    const settle = (outcome: Entry<Value>['outcome']): void => {
      this.#entries.set(key, { bytes, outcome, heldUntilMs: this.#clock.now() + holdMs });
    };
    const loading = load().then(
      (value) => settle({ value }),
      (error: unknown) => settle({ error }),
    );
    this.#entries.set(key, { bytes, outcome: loading, heldUntilMs: Infinity });
    this.#bytes += bytes;
    return loading;
  }

  #evict(key: string, { bytes }: Entry<Value>): void {
    this.#entries.delete(key);
    this.#bytes -= bytes;
  }

  #waitForSpace(): Promise<void> {
    this.#spaceWait = new Promise((resolve) => {
      const timer = this.#clock.after(holdMs, () => this.#endSpaceWait?.());
      this.#endSpaceWait = () => {
        timer.cancel();
        this.#spaceWait = undefined;
        this.#endSpaceWait = undefined;
        resolve();
      };
    });
    return this.#spaceWait;
  }
}

/** Repeats an attempt that follows the protocol of `DownloadCache.get` until it has a result. */
export async function whenDownloaded<Value>(attempt: () => Value | Promise<void>): Promise<Value> {
  for (;;) {
    const result = attempt();
    if (!(result instanceof Promise)) return result;
    await result;
  }
}
