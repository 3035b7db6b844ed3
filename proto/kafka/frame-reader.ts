import { HighwaterError } from '../model/errors.ts';
import { Queue } from '../model/queue.ts';

const lengthBytes = 4;
/** The approximate heap size of a Buffer, which dominates when a peer sends single bytes. */
const chunkOverheadBytes = 256;

/**
 * Splits a byte stream into length-prefixed frames. Memory grows only with the bytes received,
 * never with the length that a frame declares.
 */
export class FrameReader {
  readonly #chunks = new Queue<Buffer>();
  #bufferedBytes = 0;
  /** The length of the next frame, once its prefix has been consumed. */
  #frameBytes: number | undefined;

  get isEmpty(): boolean {
    return this.#bufferedBytes === 0 && this.#frameBytes === undefined;
  }

  get memoryBytes(): number {
    return this.#bufferedBytes + chunkOverheadBytes * this.#chunks.length;
  }

  push(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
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
    if (this.#bufferedBytes < length) return undefined;
    this.#frameBytes = undefined;
    return this.#take(length);
  }

  clear(): void {
    this.#chunks.clear();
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
