/**
 * Decompresses request messages on demand, a few at a time. grpc-js would decompress all of them
 * concurrently as they arrive, so 1 MB on the wire could become 1 GB that no limit accounts for.
 */
import { promisify } from 'node:util';
import { gunzip, inflate } from 'node:zlib';
import { HighwaterError } from '../../../model/errors.ts';
import { Queue } from '../../../model/queue.ts';
import { Semaphore } from '../../../runtime/concurrency.ts';
import { frameHeaderBytes } from './direct-write.ts';

/** Rejects with the error that ends the call. */
export type Decompress = (
  message: Buffer,
  maxBytes: number,
  isCallOpen: () => boolean,
) => Promise<Buffer>;

const encodingHeader = 'grpc-encoding';
const inflaters = new Map<unknown, (bytes: Buffer, options: object) => Promise<Buffer>>([
  ['gzip', promisify(gunzip)],
  ['deflate', promisify(inflate)],
]);

/** Kept low because disk I/O uses the same thread pool. */
const concurrency = 2;

/** Earlier messages of the stream may have been applied. */
const maybeWritten = { outcome: 'maybe-written' } as const;

/** Shared by all calls of a server. */
export class Decompressor {
  readonly #permits = new Semaphore(concurrency);

  /**
   * Rewrites a call's encoding header so that grpc-js passes its messages through unchanged.
   * Returns the function that decompresses them, or undefined unless the call uses gzip or deflate.
   */
  takeOver(headers: Record<string, unknown>): Decompress | undefined {
    const inflater = inflaters.get(headers[encodingHeader]);
    if (inflater === undefined) return undefined;
    headers[encodingHeader] = 'identity';
    return (message, maxBytes, isCallOpen) =>
      this.#permits.run(async () => {
        if (!isCallOpen())
          throw new HighwaterError('CANCELLED', 'the client cancelled the call or disconnected');
        return inflater(message, { maxOutputLength: maxBytes }).catch((caught: unknown) => {
          throw caught instanceof RangeError
            ? new HighwaterError(
                'MESSAGE_TOO_LARGE',
                `the message exceeds ${maxBytes} bytes after decompression`,
                maybeWritten,
              )
            : new HighwaterError('INTERNAL', 'the message cannot be decompressed', maybeWritten);
        });
      });
  }
}

/** Tracks which messages of a call are compressed, since grpc-js strips the frame header. */
export class CompressionFlags {
  /** The flags of fully received messages that have not been taken yet. */
  readonly #complete = new Queue<boolean>();
  #headerBytesRead = 0;
  #isCompressed = false;
  /** Bytes of the current message still to come. */
  #remainingBytes = 0;

  /** Scans the next chunk of the call's raw bytes. */
  scan(chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (this.#headerBytesRead < frameHeaderBytes) {
        if (this.#headerBytesRead === 0) this.#isCompressed = chunk.readUInt8(at) === 1;
        else this.#remainingBytes = this.#remainingBytes * 256 + chunk.readUInt8(at);
        this.#headerBytesRead++;
        at++;
      } else {
        const count = Math.min(this.#remainingBytes, chunk.length - at);
        this.#remainingBytes -= count;
        at += count;
      }
      if (this.#headerBytesRead === frameHeaderBytes && this.#remainingBytes === 0) {
        this.#complete.push(this.#isCompressed);
        this.#headerBytesRead = 0;
      }
    }
  }

  /** Removes and returns the compression flag of the next message. */
  take(): boolean {
    return this.#complete.shift() ?? false;
  }
}
