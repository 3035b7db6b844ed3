/**
 * The most recent batches of all logs, as the very buffers that were appended: followers and
 * consumers at the tail never touch the disk. One budget for the directory; the batch that was written
 * first goes first. One that is not written yet stays, since it can be read nowhere else.
 */
import { Queue } from '../../proto/model/queue.ts';
import type { LogBatch } from './log-batch.ts';

/** Fewer places that stand for nothing are not worth a look at all of them. */
const emptyMin = 1024;
/**
 * A batch for so many bytes of the budget. A small one lies in a chunk of Node's pool and keeps all of it (8 or 64 KiB),
 * alone where writes are rare: by its bytes it would keep a hundred times the budget.
 */
const bytesPerBatch = Buffer.poolSize / 16;
/** So many are no burden, however small the budget is. */
const batchesMin = 1024;

/** The budget. One per data directory. */
export class TailCache {
  readonly #bytesMax: number;
  #writtenBytes = 0;
  #unwrittenBytes = 0;
  /** For each written batch, oldest first, the tail it is in. */
  readonly #order = new Queue<LogTail>();
  /** How many of these places stand for nothing: their batches went with a cut, a compaction or their log. */
  #empty = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#writtenBytes + this.#unwrittenBytes;
  }

  /** Places that are kept in the order of the batches, those that stand for nothing among them. */
  get slotCount(): number {
    return this.#order.length;
  }

  onAdded(bytes: number): void {
    this.#unwrittenBytes += bytes;
    this.evict();
  }

  onWritten(tail: LogTail, bytes: number): void {
    this.#unwrittenBytes -= bytes;
    this.#writtenBytes += bytes;
    this.#order.push(tail);
  }

  /** A batch is gone, out of the order. */
  onRemoved(bytes: number, isWritten: boolean): void {
    if (isWritten) {
      this.#writtenBytes -= bytes;
      this.#empty++;
    } else this.#unwrittenBytes -= bytes;
  }

  /** Lets the oldest go while the budget is exceeded. */
  evict(): void {
    // What waits behind the journal has a bound of its own, and must not push out all that others write.
    const bytesMax = Math.max(this.#bytesMax - this.#unwrittenBytes, this.#bytesMax / 2);
    const batchesMax = Math.max(batchesMin, this.#bytesMax / bytesPerBatch);
    while (this.#writtenBytes > bytesMax || this.slotCount - this.#empty > batchesMax) {
      const dropped = this.#order.shift()?.dropOldest();
      if (dropped === undefined) this.#empty--;
      else this.#writtenBytes -= dropped.bytes.length;
    }
  }

  /** Once most places stand for nothing, keeps the last ones of each tail: its batches go from the first. */
  purgeStaleSlots(): void {
    if (this.#empty <= emptyMin || this.#empty * 2 <= this.slotCount) return;
    const left = new Map<LogTail, number>();
    const kept: LogTail[] = [];
    for (let tail = this.#order.pop(); tail !== undefined; tail = this.#order.pop()) {
      const count = left.get(tail) ?? tail.writtenCount;
      left.set(tail, count - 1);
      if (count > 0) kept.push(tail);
    }
    for (const tail of kept.reverse()) this.#order.push(tail);
    this.#empty = 0;
  }
}

/** One log's share: a gapless run of batches that ends at the log end. */
export class LogTail {
  readonly #cache: TailCache;
  readonly #entries = new Queue<LogBatch>();
  #writtenCount = 0;

  constructor(cache: TailCache) {
    this.#cache = cache;
  }

  /** So many batches, from the oldest on, are in the file too. */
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

  /** True if the batch that holds the offset is here. */
  contains(offset: number): boolean {
    const first = this.#entries.at(0);
    const last = this.#entries.at(this.#entries.length - 1);
    return first !== undefined && last !== undefined
      ? offset >= first.baseOffset && offset < last.endOffset
      : false;
  }

  /** Whole batches from the one that holds `from`, all ending at or below `upTo`; at least one if any. */
  read(from: number, maxBytes: number, upTo: number): LogBatch[] {
    const taken: LogBatch[] = [];
    let total = 0;
    for (let at = this.#indexOf(from); at < this.#entries.length; at++) {
      const entry = this.#entries.at(at);
      if (entry === undefined || entry.endOffset > upTo) break;
      total += entry.bytes.length;
      if (taken.length > 0 && total > maxBytes) break;
      taken.push(entry);
    }
    return taken;
  }

  /** The first batch from an offset on whose largest timestamp reaches the one asked for. */
  firstSince(timestamp: number, from: number): LogBatch | undefined {
    for (let at = this.#indexOf(from); at < this.#entries.length; at++) {
      const entry = this.#entries.at(at);
      if (entry !== undefined && entry.maxTimestamp >= timestamp) return entry;
    }
    return undefined;
  }

  /** Forgets everything at or above an offset. */
  truncateTo(end: number): void {
    for (let at = this.#entries.length - 1; at >= 0; at--) {
      const last = this.#entries.at(at);
      if (last === undefined || last.endOffset <= end) break;
      this.#entries.pop();
      this.#cache.onRemoved(last.bytes.length, at < this.#writtenCount);
    }
    this.#writtenCount = Math.min(this.#writtenCount, this.#entries.length);
    this.#cache.purgeStaleSlots();
  }

  /** Forgets what is written below an offset. */
  dropBelow(start: number): void {
    while ((this.#entries.at(0)?.baseOffset ?? start) < start) {
      const dropped = this.dropOldest();
      if (dropped === undefined) break;
      this.#cache.onRemoved(dropped.bytes.length, true);
    }
    this.#cache.purgeStaleSlots();
  }

  /** Forgets everything. */
  clear(): void {
    this.truncateTo(0);
    this.#entries.clear();
  }

  /** Undefined if none is written. */
  dropOldest(): LogBatch | undefined {
    if (this.#writtenCount === 0) return undefined;
    this.#writtenCount--;
    return this.#entries.shift();
  }

  #indexOf(from: number): number {
    let low = 0;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#entries.at(middle)?.endOffset ?? 0) <= from) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
