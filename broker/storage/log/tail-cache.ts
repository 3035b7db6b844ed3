/**
 * Caches the most recently appended batches without copying them, so that caught-up followers and
 * consumers never read from disk. All logs share one budget, and batches are evicted in write
 * order. An unwritten batch is never evicted, because it cannot be read from anywhere else.
 */

import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { LogBatch } from '../segment/segment.ts';

/** Fewer stale slots do not justify a pass over the eviction queue. */
const minStaleSlots = 1024;
/**
 * Limits the batch count to one per this many bytes of budget. A small batch can pin a whole slab
 * of Node's buffer pool (8 or 64 KiB), so counting only bytes could retain 100 times the budget.
 */
const bytesPerBatch = Buffer.poolSize / 16;
/** The lower bound of that limit, however small the budget. */
const minBatchLimit = 1024;

/** The shared budget and eviction order. */
export class TailCache {
  readonly #maxBytes: number;
  #writtenBytes = 0;
  #unwrittenBytes = 0;
  /** One slot per written batch, oldest first, pointing to the tail that holds it. */
  readonly #evictionQueue = new Queue<LogTail>();
  /** Slots whose batches were removed by truncation, compaction or log deletion. */
  #staleSlots = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get bytes(): number {
    return this.#writtenBytes + this.#unwrittenBytes;
  }

  /** The length of the eviction queue, including stale slots. */
  get slotCount(): number {
    return this.#evictionQueue.length;
  }

  onAdded(bytes: number): void {
    this.#unwrittenBytes += bytes;
    this.evict();
  }

  onWritten(tail: LogTail, bytes: number): void {
    this.#unwrittenBytes -= bytes;
    this.#writtenBytes += bytes;
    this.#evictionQueue.push(tail);
  }

  /** Accounts for a batch that was removed other than by eviction. */
  onRemoved(bytes: number, isWritten: boolean): void {
    if (isWritten) {
      this.#writtenBytes -= bytes;
      this.#staleSlots++;
    } else this.#unwrittenBytes -= bytes;
  }

  /** Evicts the oldest written batches until the cache is within its budget. */
  evict(): void {
    // Unwritten batches have their own limit, and may displace at most half of the cache.
    const maxBytes = Math.max(this.#maxBytes - this.#unwrittenBytes, this.#maxBytes / 2);
    const maxBatches = Math.max(minBatchLimit, this.#maxBytes / bytesPerBatch);
    while (this.#writtenBytes > maxBytes || this.slotCount - this.#staleSlots > maxBatches) {
      const dropped = this.#evictionQueue.shift()?.dropOldest();
      if (dropped === undefined) this.#staleSlots--;
      else this.#writtenBytes -= dropped.bytes.length;
    }
  }

  /** Rebuilds the queue once most slots are stale, keeping the newest slots of each tail. */
  purgeStaleSlots(): void {
    if (this.#staleSlots <= minStaleSlots || this.#staleSlots * 2 <= this.slotCount) return;
    const remaining = new Map<LogTail, number>();
    const kept: LogTail[] = [];
    for (
      let tail = this.#evictionQueue.pop();
      tail !== undefined;
      tail = this.#evictionQueue.pop()
    ) {
      const count = remaining.get(tail) ?? tail.writtenCount;
      remaining.set(tail, count - 1);
      if (count > 0) kept.push(tail);
    }
    for (const tail of kept.reverse()) this.#evictionQueue.push(tail);
    this.#staleSlots = 0;
  }
}

/** One log's cached batches: a contiguous run that ends at the log end offset. */
export class LogTail {
  readonly #cache: TailCache;
  readonly #entries = new Queue<LogBatch>();
  #writtenCount = 0;

  constructor(cache: TailCache) {
    this.#cache = cache;
  }

  /** The number of leading batches that are written, and so can be evicted. */
  get writtenCount(): number {
    return this.#writtenCount;
  }

  push(batch: LogBatch): void {
    this.#entries.push(batch);
    this.#cache.onAdded(batch.bytes.length);
  }

  markWritten(to: number): void {
    for (;;) {
      const next = this.#entries.at(this.#writtenCount);
      if (next === undefined || next.endOffset > to) return this.#cache.evict();
      this.#writtenCount++;
      this.#cache.onWritten(this, next.bytes.length);
    }
  }

  contains(offset: number): boolean {
    const first = this.#entries.at(0);
    const last = this.#entries.at(this.#entries.length - 1);
    return first !== undefined && last !== undefined
      ? offset >= first.baseOffset && offset < last.endOffset
      : false;
  }

  /**
   * Returns the batches from the one containing `from` to `upTo`. The first may exceed `maxBytes`.
   */
  read(from: number, maxBytes: number, upTo: number): LogBatch[] {
    const batches: LogBatch[] = [];
    let total = 0;
    for (let index = this.#indexOf(from); index < this.#entries.length; index++) {
      const entry = this.#entries.at(index);
      if (entry === undefined || entry.endOffset > upTo) break;
      total += entry.bytes.length;
      if (batches.length > 0 && total > maxBytes) break;
      batches.push(entry);
    }
    return batches;
  }

  /** The first batch at or after offset `from` that has a record at or after `timestamp`. */
  firstSince(timestamp: number, from: number): LogBatch | undefined {
    for (let index = this.#indexOf(from); index < this.#entries.length; index++) {
      const entry = this.#entries.at(index);
      if (entry !== undefined && entry.maxTimestamp >= timestamp) return entry;
    }
    return undefined;
  }

  truncateTo(end: number): void {
    for (let index = this.#entries.length - 1; index >= 0; index--) {
      const last = this.#entries.at(index);
      if (last === undefined || last.endOffset <= end) break;
      this.#entries.pop();
      this.#cache.onRemoved(last.bytes.length, index < this.#writtenCount);
    }
    this.#writtenCount = Math.min(this.#writtenCount, this.#entries.length);
    this.#cache.purgeStaleSlots();
  }

  /** Drops the written batches that begin below `start`. */
  dropBelow(start: number): void {
    while ((this.#entries.at(0)?.baseOffset ?? start) < start) {
      const dropped = this.dropOldest();
      if (dropped === undefined) break;
      this.#cache.onRemoved(dropped.bytes.length, true);
    }
    this.#cache.purgeStaleSlots();
  }

  clear(): void {
    this.truncateTo(0);
    this.#entries.clear();
  }

  /** Removes and returns the oldest batch, if it has been written. */
  dropOldest(): LogBatch | undefined {
    if (this.#writtenCount === 0) return undefined;
    this.#writtenCount--;
    return this.#entries.shift();
  }

  #indexOf(from: number): number {
    const entries = this.#entries;
    return binarySearch(entries.length, (at) => (entries.at(at)?.endOffset ?? 0) <= from);
  }
}
