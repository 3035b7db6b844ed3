/**
 * Memory for reads from the files, used again: clearing fresh memory and collecting it costs more
 * than the read itself. One per data directory; free memory is bounded, and beyond the bound it is
 * left to the collector.
 *
 * Invariant: a chunk is either free here or lent once. Only its borrower can make it free, once, by
 * saying that nothing refers to it any more; a chunk that is never given back is merely collected.
 */

/** A chunk of memory with what was read into it. */
export interface PooledBuffer {
  readonly bytes: Buffer;
  /** Nothing refers to the bytes any more: they are read into again. Only the first call counts. */
  release(): void;
}

/** Sizes are powers of two from here on, so that reads of about the same size share pieces. */
const pieceBytesMin = 64 * 1024;
/** Larger reads are rare and get memory of their own. */
const pieceBytesMax = 2 * 1024 * 1024;
/** Bytes that may be read before anybody asks for them, over all logs. */
const aheadBytesMax = 16 * 1024 * 1024;

export class ReadBufferPool {
  readonly #bytesMax: number;
  /** By size; the chunk that was given back last is taken first, since the processor's cache has it. */
  readonly #free = new Map<number, Buffer[]>();
  #freeBytes = 0;
  #aheadBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Bytes that wait to be used again. */
  get freeBytes(): number {
    return this.#freeBytes;
  }

  /** Whether so many bytes may be read ahead; if so, they count until `leaveAhead`. */
  reserveReadAhead(bytes: number): boolean {
    if (this.#aheadBytes + bytes > aheadBytesMax) return false;
    this.#aheadBytes += bytes;
    return true;
  }

  releaseReadAhead(bytes: number): void {
    this.#aheadBytes -= bytes;
  }

  /** Memory for exactly so many bytes; what it holds is not cleared. */
  acquire(bytes: number): PooledBuffer {
    if (bytes > pieceBytesMax) return { bytes: Buffer.allocUnsafeSlow(bytes), release: nothing };
    const chunk = this.#take(sizeFor(bytes));
    let isLent = true;
    return {
      bytes: chunk.length === bytes ? chunk : chunk.subarray(0, bytes),
      release: () => {
        if (isLent) this.#put(chunk);
        isLent = false;
      },
    };
  }

  #take(size: number): Buffer {
    const chunk = this.#free.get(size)?.pop();
    if (chunk === undefined) return Buffer.allocUnsafeSlow(size);
    this.#freeBytes -= size;
    return chunk;
  }

  #put(chunk: Buffer): void {
    const size = chunk.length;
    if (this.#freeBytes + size > this.#bytesMax) return;
    this.#freeBytes += size;
    const same = this.#free.get(size);
    if (same === undefined) this.#free.set(size, [chunk]);
    else same.push(chunk);
  }
}

function sizeFor(bytes: number): number {
  let size = pieceBytesMin;
  while (size < bytes) size *= 2;
  return size;
}

function nothing(): void {
  // Left to the collector.
}
