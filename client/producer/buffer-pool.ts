/**
 * Recycles batch buffers. Allocating a large buffer costs more than filling it: its pages are
 * mapped one by one, and discarding it triggers full garbage collections.
 *
 * Invariants:
 * 1. A buffer is recycled only when nothing can read it again: its contents were copied or
 *    compressed elsewhere, or the batch's first and only attempt was acknowledged.
 * 2. Free buffers and live batches together stay within the producer's memory limit plus
 *    `spareBytes`. Without the spare, a producer at its limit would pool nothing when it matters
 *    most.
 */
import { limits } from '../../proto/model/limits/limits.ts';
import type { BufferAllocator } from '../../proto/records/record-writer.ts';

/** A batch accepts records until it reaches its target size, so it usually overshoots. */
const overshootBytes = 64 * 1024;
/** Size classes halve down to this, for batches that are sent before they are full. */
const minBufferBytes = 8 * 1024;

interface SizeClass {
  readonly bytes: number;
  readonly free: Buffer[];
  /** The value of `#useCounter` when this class was last used. */
  lastUsed: number;
}

export class BufferPool implements BufferAllocator {
  /** The part of the producer's memory limit that batches do not hold. */
  readonly #bytesLeft: () => number;
  /** From small to large. */
  readonly #sizeClasses: SizeClass[] = [];
  readonly #spareBytes: number;
  readonly #largestBytes: number;
  #freeBytes = 0;
  #useCounter = 0;

  constructor(targetBatchBytes: number, bytesLeft: () => number, spareBytes = 0) {
    this.#spareBytes = spareBytes;
    this.#bytesLeft = bytesLeft;
    this.#largestBytes = Math.min(targetBatchBytes, limits.maxBatchBytes) + overshootBytes;
    for (let bytes = this.#largestBytes; bytes > minBufferBytes; bytes = Math.floor(bytes / 2))
      this.#sizeClasses.unshift({ bytes, free: [], lastUsed: 0 });
  }

  /** Returns the initial buffer for a batch, or undefined if the batch is too small to pool. */
  acquireForBatch(expectedBytes: number): Buffer | undefined {
    return this.acquire(Math.min(expectedBytes, this.#largestBytes));
  }

  /** Returns a buffer of `minBytes` to twice that size, or undefined if no size class fits. */
  acquire(minBytes: number): Buffer | undefined {
    const sizeClass = this.#sizeClasses.find(({ bytes }) => bytes >= minBytes);
    if (sizeClass === undefined || minBytes < sizeClass.bytes / 2) return undefined;
    // Rounding up to a size class may exceed the memory limit by at most one batch.
    if (sizeClass.bytes - minBytes > this.#bytesLeft() + this.#largestBytes) return undefined;
    sizeClass.lastUsed = ++this.#useCounter;
    const pooled = sizeClass.free.pop();
    if (pooled !== undefined) {
      this.#freeBytes -= pooled.length;
      return pooled;
    }
    this.#trimTo(this.#bytesLeft() + this.#spareBytes - sizeClass.bytes);
    return Buffer.allocUnsafeSlow(sizeClass.bytes);
  }

  /** Returns a buffer to the pool. Buffers that match no size class are ignored. */
  recycle(memory: Buffer): void {
    const sizeClass = this.#sizeClasses.find(({ bytes }) => bytes === memory.length);
    if (sizeClass === undefined) return;
    sizeClass.free.push(memory);
    this.#freeBytes += memory.length;
    this.#trimTo(this.#bytesLeft() + this.#spareBytes);
  }

  /** Frees all pooled buffers. */
  clear(): void {
    this.#trimTo(0);
  }

  /** Evicts from the least recently used size class first. */
  #trimTo(maxBytes: number): void {
    while (this.#freeBytes > maxBytes) {
      let oldest: SizeClass | undefined;
      for (const sizeClass of this.#sizeClasses) {
        if (sizeClass.free.length === 0) continue;
        if (oldest === undefined || sizeClass.lastUsed < oldest.lastUsed) oldest = sizeClass;
      }
      const dropped = oldest?.free.pop();
      if (dropped === undefined) return;
      this.#freeBytes -= dropped.length;
    }
  }
}
