/**
 * Reusable buffers for disk reads, shared by all logs. Allocating and collecting fresh memory costs
 * more than the read itself. A buffer that is never released, or does not fit in the pool, is
 * simply garbage collected.
 */

export interface PooledBuffer {
  readonly bytes: Buffer;
  /** Returns the buffer to the pool, after which it must not be used. Idempotent. */
  readonly release: () => void;
}

/** Sizes are rounded up to a power of two, so that similar reads share buffers. */
const minBufferBytes = 64 * 1024;
/** Larger reads are rare and bypass the pool. */
const maxBufferBytes = 2 * 1024 * 1024;
/** The read-ahead budget across all logs. */
const maxReadAheadBytes = 16 * 1024 * 1024;

export class ReadBufferPool {
  readonly #maxBytes: number;
  /** A stack per size, since the most recently used buffer is likely still in the CPU cache. */
  readonly #free = new Map<number, Buffer[]>();
  #freeBytes = 0;
  #readAheadBytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get freeBytes(): number {
    return this.#freeBytes;
  }

  /** Takes `bytes` from the read-ahead budget. Returns false if they do not fit. */
  reserveReadAhead(bytes: number): boolean {
    if (this.#readAheadBytes + bytes > maxReadAheadBytes) return false;
    this.#readAheadBytes += bytes;
    return true;
  }

  releaseReadAhead(bytes: number): void {
    this.#readAheadBytes -= bytes;
  }

  /** Returns an uninitialized buffer of exactly this length. */
  acquire(bytes: number): PooledBuffer {
    if (bytes > maxBufferBytes)
      return { bytes: Buffer.allocUnsafeSlow(bytes), release: releaseNothing };
    const buffer = this.#take(roundUpSize(bytes));
    let isInUse = true;
    return {
      bytes: buffer.length === bytes ? buffer : buffer.subarray(0, bytes),
      release: () => {
        if (isInUse) this.#put(buffer);
        isInUse = false;
      },
    };
  }

  #take(size: number): Buffer {
    const buffer = this.#free.get(size)?.pop();
    if (buffer === undefined) return Buffer.allocUnsafeSlow(size);
    this.#freeBytes -= size;
    return buffer;
  }

  #put(buffer: Buffer): void {
    const size = buffer.length;
    if (this.#freeBytes + size > this.#maxBytes) return;
    this.#freeBytes += size;
    const stack = this.#free.get(size);
    if (stack === undefined) this.#free.set(size, [buffer]);
    else stack.push(buffer);
  }
}

function roundUpSize(bytes: number): number {
  let size = minBufferBytes;
  while (size < bytes) size *= 2;
  return size;
}

function releaseNothing(): void {
  // Unpooled buffers are garbage collected.
}
