import { HighwaterError } from '../model/errors.ts';
import { Queue } from '../model/primitives/queue.ts';
import { viewOf } from '../records/byte-view.ts';

const lengthBytes = 4;
/** The approximate heap size of a Buffer, which dominates when a peer sends single bytes. */
const chunkOverheadBytes = 256;

/**
 * Splits a byte stream into length-prefixed frames. Memory grows only with the bytes received,
 * never with the length that a frame declares, unless the owner calls `preallocate`.
 */
export class FrameReader {
  readonly #chunks = new Queue<Buffer>();
  /** The bytes of the first chunk that have been taken. */
  #position = 0;
  #bufferedBytes = 0;
  /** The length of the next frame, once its prefix has been consumed. */
  #frameBytes: number | undefined;
  #preallocated: { readonly frame: Buffer; filled: number } | undefined;

  get isEmpty(): boolean {
    return this.#bufferedBytes === 0 && this.#frameBytes === undefined;
  }

  /** The declared length of the frame that `next` found incomplete, or 0. */
  get declaredBytes(): number {
    return this.#frameBytes ?? 0;
  }

  get receivedBytes(): number {
    return this.#bufferedBytes + (this.#preallocated?.filled ?? 0);
  }

  /** Excludes a preallocated frame. */
  get memoryBytes(): number {
    return this.#bufferedBytes + chunkOverheadBytes * this.#chunks.length;
  }

  push(chunk: Buffer): void {
    const target = this.#preallocated;
    const copied = target === undefined ? 0 : chunk.copy(target.frame, target.filled);
    if (target !== undefined) target.filled += copied;
    if (copied === chunk.length) return;
    this.#chunks.push(copied === 0 ? chunk : chunk.subarray(copied));
    this.#bufferedBytes += chunk.length - copied;
  }

  /** Assembles the incomplete frame as it arrives, which avoids a long copy and twice the memory. */
  preallocate(): void {
    const frame = Buffer.allocUnsafe(this.declaredBytes);
    const filled = this.#take(Math.min(this.#bufferedBytes, frame.length)).copy(frame);
    this.#preallocated = { frame, filled };
  }

  /** Returns the next frame if it is complete. Throws as soon as it declares over `maxBytes`. */
  next(maxBytes: number): Buffer | undefined {
    if (this.#frameBytes === undefined && this.#bufferedBytes < lengthBytes) return undefined;
    this.#frameBytes ??= this.#takeLength();
    const length = this.#frameBytes;
    if (length > maxBytes)
      throw new HighwaterError(
        'MESSAGE_TOO_LARGE',
        `a Kafka frame declares ${length} bytes, but the limit is ${maxBytes}; the client may be using another protocol, or TLS on a plaintext port`,
      );
    if (this.receivedBytes < length) return undefined;
    const frame = this.#preallocated?.frame ?? this.#take(length);
    this.#frameBytes = undefined;
    this.#preallocated = undefined;
    return frame;
  }

  clear(): void {
    this.#chunks.clear();
    this.#position = 0;
    this.#preallocated = undefined;
    this.#bufferedBytes = 0;
    this.#frameBytes = undefined;
  }

  #takeLength(): number {
    const chunk = this.#chunks.at(0) as Buffer;
    if (this.#position + lengthBytes > chunk.length) return this.#take(lengthBytes).readUInt32BE();
    return chunk.readUInt32BE(this.#skip(chunk, lengthBytes));
  }

  /** Copies only bytes that span several chunks. */
  #take(length: number): Buffer {
    const first = this.#chunks.at(0);
    if (first !== undefined && this.#position + length <= first.length)
      return viewOf(first, this.#skip(first, length), length);
    const joined = Buffer.allocUnsafe(length);
    for (let filled = 0; filled < length;) {
      const chunk = this.#chunks.at(0) as Buffer;
      const count = chunk.copy(joined, filled, this.#position);
      this.#skip(chunk, count);
      filled += count;
    }
    return joined;
  }

  /** Consumes `count` bytes of the first chunk, and returns their position in it. */
  #skip(chunk: Buffer, count: number): number {
    const start = this.#position;
    this.#bufferedBytes -= count;
    this.#position = start + count < chunk.length ? start + count : 0;
    if (start + count === chunk.length) this.#chunks.shift();
    return start;
  }
}
