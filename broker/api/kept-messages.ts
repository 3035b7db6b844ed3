/**
 * A batch is appended as a view of its message, and keeps all of it in memory; the tail cache counts the batch
 * alone. How much of a message is appended shows only after its last batch, when the first ones are in the log.
 * So a message that was mostly padding, refusals or duplicates is paid for afterwards: the batches that follow
 * are copied until that is made up for.
 *
 * Invariant: batches that were appended one after the other keep no more than twice their bytes and one message.
 */
import { copyUnpooled } from '../../proto/model/buffer-retention.ts';

/** Memory that an appended byte may keep. */
const keptPerByteMax = 2;
/** Not `Buffer.poolSize`: Node 26 takes a few bytes more. */
const poolBytes = Buffer.allocUnsafe(1).buffer.byteLength;

/** The batches of one message. */
export interface MessageBatches {
  readonly bytes: Buffer;
  /** Each gets memory of its own. */
  readonly isCopied: boolean;
  /** Counted by who appends them. */
  appendedBytes: number;
}

/** One per node, as the tail cache is. */
export class KeptMessages {
  /** Kept beyond what is allowed. */
  #excess = 0;

  open(payload: Uint8Array = new Uint8Array()): MessageBatches {
    const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
    return { bytes, isCopied: this.#excess > 0, appendedBytes: 0 };
  }

  /** Nothing more of it is appended. */
  close({ bytes, isCopied, appendedBytes }: MessageBatches): void {
    if (appendedBytes === 0) return;
    const kept = isCopied ? appendedBytes : messageBytesOf(bytes);
    this.#excess = Math.max(0, this.#excess + kept - keptPerByteMax * appendedBytes);
  }
}

/** Its other fields may be padding. A short message lies in Node's pool, beside others. */
function messageBytesOf(batches: Buffer): number {
  const { byteLength } = batches.buffer;
  return byteLength > poolBytes ? byteLength : batches.length;
}

/** A batch that was made here, in no more memory than it may keep. */
export function tightened(batch: Buffer): Buffer {
  return batch.buffer.byteLength > keptPerByteMax * batch.length ? copyUnpooled(batch) : batch;
}
