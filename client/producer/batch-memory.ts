/**
 * Memory of full batches, used again. A batch that is allocated anew costs more than the bytes that are
 * copied into it: its pages are mapped one by one, and its garbage makes the engine mark the whole heap.
 *
 * Invariants: (1) memory comes back only from a batch whose pieces were joined, whose bytes were made elsewhere
 * (compressed, or few), or whose first and only attempt was acknowledged: then nothing here will read it
 * again; (2) what is kept and what batches hold are together no more than the producer may have,
 * and some spare: without that a producer at its bound, which needs it most, would keep nothing.
 */
import { limits } from '../../proto/model/limits.ts';
import type { BufferAllocator } from '../../proto/records/record-writer.ts';

/** A batch takes records until it has reached its target, so that it ends behind it. */
const beyondTargetBytes = 64 * 1024;
/** Each size is half of the next, down to this: what leaves before it is full fits one of the smaller. */
const slabBytesMin = 8 * 1024;

interface Slabs {
  readonly bytes: number;
  readonly free: Buffer[];
  /** When one was lent last, counted in loans. */
  lentAt: number;
}

export class BatchMemory implements BufferAllocator {
  /** What the producer may have beyond what its batches hold. */
  readonly #bytesLeft: () => number;
  /** From small to large. */
  readonly #sizes: Slabs[] = [];
  readonly #spareBytes: number;
  readonly #largestBytes: number;
  #freeBytes = 0;
  #loans = 0;

  constructor(batchBytesTarget: number, bytesLeft: () => number, spareBytes = 0) {
    this.#spareBytes = spareBytes;
    this.#bytesLeft = bytesLeft;
    this.#largestBytes = Math.min(batchBytesTarget, limits.maxBatchBytes) + beyondTargetBytes;
    for (let bytes = this.#largestBytes; bytes > slabBytesMin; bytes = Math.floor(bytes / 2))
      this.#sizes.unshift({ bytes, free: [], lentAt: 0 });
  }

  /** Memory for a batch that is expected to fill most of it; undefined for a small one. */
  lend(bytesExpected: number): Buffer | undefined {
    return this.acquire(Math.min(bytesExpected, this.#largestBytes));
  }

  /** Memory for at least so many bytes, most of it needed; undefined for few, and for more than a batch has. */
  acquire(wanted: number): Buffer | undefined {
    const slabs = this.#sizes.find(({ bytes }) => bytes >= wanted);
    if (slabs === undefined || wanted < slabs.bytes / 2) return undefined;
    // Batches that are joined while memory is used up do not round it up by more than one batch.
    if (slabs.bytes - wanted > this.#bytesLeft() + this.#largestBytes) return undefined;
    slabs.lentAt = ++this.#loans;
    const known = slabs.free.pop();
    if (known !== undefined) {
      this.#freeBytes -= known.length;
      return known;
    }
    this.#keepAtMost(this.#bytesLeft() + this.#spareBytes - slabs.bytes);
    return Buffer.allocUnsafeSlow(slabs.bytes);
  }

  /** Memory that is not of here is left to the engine. */
  recycle(memory: Buffer): void {
    const slabs = this.#sizes.find(({ bytes }) => bytes === memory.length);
    if (slabs === undefined) return;
    slabs.free.push(memory);
    this.#freeBytes += memory.length;
    this.#keepAtMost(this.#bytesLeft() + this.#spareBytes);
  }

  /** No batch is under way: nothing is kept for the next. */
  release(): void {
    this.#keepAtMost(0);
  }

  /** Lets go of the size first that was wanted longest ago: nobody may want it again. */
  #keepAtMost(bytesMax: number): void {
    while (this.#freeBytes > bytesMax) {
      let oldest: Slabs | undefined;
      for (const slabs of this.#sizes) {
        if (slabs.free.length === 0) continue;
        if (oldest === undefined || slabs.lentAt < oldest.lentAt) oldest = slabs;
      }
      const dropped = oldest?.free.pop();
      if (dropped === undefined) return;
      this.#freeBytes -= dropped.length;
    }
  }
}
