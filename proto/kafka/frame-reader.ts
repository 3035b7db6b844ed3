import { HighwaterError } from '../model/errors.ts';
import { Queue } from '../model/queue.ts';

const lengthBytes = 4;
/** The approximate heap size of a Buffer, which dominates when a peer sends single bytes. */
const chunkOverheadBytes = 256;

/**
 * Splits a byte stream into length-prefixed frames. Memory grows only with the bytes received,
 * never with the length that a frame declares, unless the owner calls `preallocate`.
 */
export class FrameReader {
  readonly #chunks = new Queue<Buffer>();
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
    this.#frameBytes ??= this.#take(lengthBytes).readUInt32BE();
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
    this.#preallocated = undefined;
    this.#bufferedBytes = 0;
    this.#frameBytes = undefined;
  }

  /** Copies only bytes that span several chunks. */
  #take(length: number): Buffer {
    const parts: Buffer[] = [];
    let missing = length;
    for (
      let chunk = this.#chunks.at(0);
      chunk !== undefined && missing > 0;
      chunk = this.#chunks.at(0)
    ) {
      if (chunk.length > missing) this.#chunks.set(0, chunk.subarray(missing));
      else this.#chunks.shift();
      parts.push(chunk.subarray(0, missing));
      missing -= chunk.length;
    }
    this.#bufferedBytes -= length;
    return parts[0]?.length === length ? parts[0] : Buffer.concat(parts, length);
  }
}
