/** One frame to a follower while it is put together: batches of many slots, and watermarks by themselves. */
import {
  LeaderFrame,
  type OpenAnswer,
  type SlotBatches,
  type SlotWatermark,
} from '../../proto/generated/highwater/peer/v1/replication.ts';
import { retainedOverhead } from '../../proto/model/buffer-retention.ts';
import { limits } from '../../proto/model/limits.ts';
import type { LinkStream } from '../../proto/runtime/link.ts';
import type { LogRead } from '../storage/log/log-reader.ts';

export class FeedFrame {
  readonly #batches: SlotBatches[] = [];
  readonly #watermarks: SlotWatermark[] = [];
  /** Given back once the frame has left. */
  readonly #reads: LogRead[] = [];
  readonly #payload: Buffer[] = [];
  /** Bytes of batches that still fit. */
  room: number = limits.maxCoalescedBytes;
  /** Bytes of batches that were read from the disk. */
  fetchedBytes = 0;

  get isEmpty(): boolean {
    return this.#entries === 0;
  }

  get isFull(): boolean {
    return this.room <= 0 || this.#entries >= limits.maxLinkFrameEntries;
  }

  get #entries(): number {
    return this.#batches.length + this.#watermarks.length;
  }

  /** Memory that its batches keep beside their own bytes: at the tail, the messages that brought them. */
  get bytesBeside(): number {
    return retainedOverhead(this.#payload);
  }

  addBatches(entry: SlotBatches, read: LogRead): void {
    this.#batches.push(entry);
    this.#reads.push(read);
    for (const buffer of read.buffers) this.#payload.push(buffer);
    this.room -= read.bytes;
  }

  addWatermark(entry: SlotWatermark): void {
    this.#watermarks.push(entry);
  }

  /** Sends it with these answers; false: the stream has no more credit. */
  send(stream: LinkStream, opened: OpenAnswer[], sent: () => void): boolean {
    const reads = this.#reads;
    const entries = { opened, batches: this.#batches, watermarks: this.#watermarks };
    return stream.send(Buffer.concat(LeaderFrame.encode(entries)), this.#payload, () => {
      for (const read of reads) read.release();
      sent();
    });
  }
}
