/** Holds fetched batches until they are consumed. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';
import { type BatchHeader, nextBatch } from '../../proto/records/batch-header.ts';
import type { PartitionRange } from '../records/read-record.ts';
import type { PartitionCursor } from './partition-cursor.ts';

/** The batches of one partition from one fetch response, with verified checksums. */
export interface FetchedChunk {
  readonly cursor: PartitionCursor;
  readonly range: PartitionRange;
  readonly bytes: Buffer;
  readonly headers: readonly BatchHeader[];
  /** The chunk reaches the high watermark as of the response. */
  readonly isCaughtUp: boolean;
  /** The error that ended this partition's fetch. */
  readonly failure?: HighwaterError;
}

/** An empty chunk that marks the end of a partition's data, with the error if it failed. */
export function endMarker(cursor: PartitionCursor, failure?: HighwaterError): FetchedChunk {
  const range = cursor.remaining;
  const end = failure === undefined ? { isCaughtUp: true } : { isCaughtUp: false, failure };
  return { cursor, range, bytes: Buffer.alloc(0), headers: [], ...end };
}

/** Returns a view of one partition's bytes in a response. */
export function slicePayload(
  payload: Uint8Array | undefined,
  from: number,
  length: number,
): Buffer {
  if (payload === undefined || length === 0) return Buffer.alloc(0);
  return Buffer.from(payload.buffer, payload.byteOffset + from, length);
}

/** Verifies the batches and returns their headers. Throws CORRUPT_BATCH if any is invalid. */
export function scanBatches(bytes: Buffer): BatchHeader[] {
  const headers: BatchHeader[] = [];
  let at = 0;
  for (;;) {
    const step = nextBatch(bytes, at);
    switch (step.kind) {
      case 'end':
        return headers;
      case 'batch':
        headers.push(step);
        at += step.byteLength;
        break;
      case 'torn':
        throw new HighwaterError(
          'CORRUPT_BATCH',
          'the fetch response ends in the middle of a batch',
        );
      case 'damaged':
        throw new HighwaterError('CORRUPT_BATCH', step.error.reason);
    }
  }
}

/** Chunks in arrival order. The size is limited by the credit granted to brokers. */
export class FetchBuffer {
  readonly #chunks = new Queue<FetchedChunk>();
  #bytes = 0;
  #wake: (() => void) | undefined;
  #end: { readonly error: HighwaterError | undefined } | undefined;

  /** Received and not yet consumed. */
  get bytes(): number {
    return this.#bytes;
  }

  push(chunk: FetchedChunk): void {
    if (this.#end !== undefined) return;
    this.#chunks.push(chunk);
    this.#bytes += chunk.bytes.length;
    this.#wake?.();
  }

  /** Ends the input. Buffered chunks are still delivered, followed by `error` if given. */
  finish(error?: HighwaterError): void {
    this.#end ??= { error };
    this.#wake?.();
  }

  /** Ends the input and discards buffered chunks. `error` overrides an earlier clean end. */
  close(error?: HighwaterError): void {
    this.#chunks.clear();
    this.#bytes = 0;
    this.#end = { error: this.#end?.error ?? error };
    this.#wake?.();
  }

  /** Removes the next chunk, if any. Its bytes stay counted until `release`. */
  take(): FetchedChunk | undefined {
    return this.#chunks.shift();
  }

  release(chunk: FetchedChunk): void {
    this.#bytes = Math.max(0, this.#bytes - chunk.bytes.length);
  }

  /**
   * Resolves to true when a chunk is available, or false at a clean end. Rejects after a failure.
   */
  async waitForChunk(): Promise<boolean> {
    for (;;) {
      if (this.#chunks.length > 0) return true;
      if (this.#end !== undefined) {
        if (this.#end.error !== undefined) throw this.#end.error;
        return false;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      this.#wake = undefined;
    }
  }
}
