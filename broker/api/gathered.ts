/**
 * What one unary fetch collects for its answer, in rounds in which each partition has a turn.
 *
 * Invariant: no more than `diskReadsMax` reads are on their way from the disk, and none between rounds.
 * These and what they have brought count among the unsent reads of the node.
 */
import type {
  FetchRequest,
  FetchResponse,
  PartitionBatches,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { copyTogether, retainedBytes } from '../../proto/model/buffer-retention.ts';
import { limits } from '../../proto/model/limits.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import { bookedFor, diskReadsMax } from './disk-reads.ts';
import { shortenedTo } from './failed-parts.ts';
import { PartitionReader, partBytesMax } from './partition-reader.ts';
import type { UnsentShare } from './unsent-reads.ts';

const bytesMaxDefault = 1024 * 1024;

/** For each partition of the request its reader, or why there is none. */
type Opened = readonly (PartitionReader | PartitionBatches)[];

interface DiskRead {
  readonly reader: PartitionReader;
  readonly done: Promise<unknown>;
  readonly booked: number;
}

interface Waiting {
  readonly isBehind: boolean;
  /** At that turn: it may move while the disk is read for others. */
  readonly watermark: number;
}

export class Gathered {
  bytes = 0;
  readonly readers: readonly PartitionReader[];
  readonly #opened: Opened;
  readonly #unsent: UnsentShare;
  readonly #bytesMin: number;
  /** The last batch may pass it, as the first one may, but no batch after the first `#messageBytesMax`. */
  readonly #bytesMax: number;
  readonly #messageBytesMax: number;
  /** Bytes that are being read from the disk: with those that are here, no more than were asked for. */
  #asked = 0;
  #hasFailure: boolean;
  /** A batch was read that does not fit: it is held uncounted, so nothing is read after it. */
  #hasReadInVain = false;
  readonly #reading: DiskRead[] = [];
  readonly #proofs: Promise<void>[] = [];
  readonly #parts = new Map<PartitionReader, { part: PartitionBatches; buffers: Buffer[] }>();
  /** Who had nothing more to read at its last turn, and whether its replica is behind. */
  readonly #waiting = new Map<PartitionReader, Waiting>();

  constructor({ minBytes, maxBytes }: FetchRequest, opened: Opened, unsent: UnsentShare) {
    this.#opened = opened;
    this.#unsent = unsent;
    this.readers = opened.filter((one) => one instanceof PartitionReader);
    this.#hasFailure = this.readers.length < opened.length;
    this.#messageBytesMax = limits.maxClientMessageBytes - opened.length * partBytesMax;
    this.#bytesMin = Math.max(1, minBytes);
    this.#bytesMax = Math.min(
      maxBytes === 0 ? bytesMaxDefault : maxBytes,
      Math.max(1, this.#messageBytesMax),
    );
  }

  /** The answer waits for nothing more. */
  get isEnough(): boolean {
    return (
      this.bytes >= Math.min(this.#bytesMin, this.#bytesMax) ||
      this.#hasReadInVain ||
      this.#hasFailure ||
      !this.#unsent.mayRead() ||
      this.readers.every((reader) => this.#shareLeft(reader) <= 0)
    );
  }

  /** Takes what the partitions have now, until it is enough. */
  async gather(signal: AbortSignal): Promise<void> {
    this.#waiting.clear();
    for (let left = this.readers; left.length > 0; ) {
      await this.#round(left, signal);
      // Who waits for a proof of leadership has had no turn yet.
      if (this.#proofs.length > 0) await Promise.all(this.#proofs.splice(0));
      else if (this.isEnough) return;
      left = left.filter((reader) => this.#shareLeft(reader) > 0 && !this.#waiting.has(reader));
    }
  }

  /** Waits for the disk: beside a partition that always has something new, one there would never have its turn. */
  async #round(readers: readonly PartitionReader[], signal: AbortSignal): Promise<void> {
    for (const reader of readers) {
      if (this.#mustReadAlone(reader)) await this.#takeFromDisk();
      signal.throwIfAborted();
      for (let hasMore = true; hasMore && this.#unsent.mayRead(); ) hasMore = this.#take(reader);
      if (this.#reading.length >= diskReadsMax) await this.#takeFromDisk();
    }
    await this.#takeFromDisk();
  }

  /** One read each, so that the room is left for those who have had none. */
  async #takeFromDisk(): Promise<void> {
    while (this.#reading.length > 0) {
      const reading = this.#reading.splice(0);
      await Promise.all(reading.map(({ done }) => done));
      this.#asked = 0;
      for (const { reader, booked } of reading) {
        this.#unsent.letGo(booked);
        this.#take(reader);
      }
    }
  }

  /** One step of the reader; true if its turn goes on. */
  #take(reader: PartitionReader): boolean {
    const share = this.#shareLeft(reader);
    const room = this.#hasReadInVain ? 0 : this.#bytesMax - this.bytes - this.#asked;
    if (share <= 0 || room <= 0) return false;
    const fitting =
      this.bytes === 0 ? Number.POSITIVE_INFINITY : this.#messageBytesMax - this.bytes;
    const isBesideDisk = this.#asked > 0;
    const step = reader.step({
      bytesMax: Math.min(room, share, limits.targetRpcMessageBytes),
      room: isBesideDisk ? room : fitting,
    });
    switch (step.kind) {
      case 'batches':
        this.#add(reader, step.part, this.#keep(step.read, step.isFromDisk));
        return !isLastRead(step.part, share);
      case 'failed':
        this.#hasFailure = true;
        this.#add(reader, step.part, []);
        break;
      case 'too-large':
        // It goes behind those that are being read: a busy partition would take their room in every answer.
        if (isBesideDisk) this.#book(reader, Promise.resolve(), step.bytes);
        else this.#hasReadInVain = true;
        break;
      case 'wait':
        this.#waiting.set(reader, {
          isBehind: step.isBehind,
          watermark: reader.replica.highWatermark,
        });
        break;
      case 'proving':
        this.#proofs.push(step.done);
        break;
      case 'reading':
        this.#book(reader, step.done, step.bytesWanted);
    }
    return false;
  }

  #book(reader: PartitionReader, done: Promise<unknown>, bytesWanted: number): void {
    const booked = bookedFor(bytesWanted);
    this.#unsent.hold(booked);
    this.#asked += bytesWanted;
    this.#reading.push({ reader, done, booked });
  }

  /**
   * A few bytes are copied: each of thousands of reads would keep the whole piece that it was read into or, at
   * the tail, the message that brought it.
   */
  #keep(read: LogRead, isFromDisk: boolean): readonly Buffer[] {
    const memory = retainedBytes(read.buffers);
    if (memory <= 2 * read.bytes) {
      if (isFromDisk) this.#unsent.hold(memory);
      return read.buffers;
    }
    const copies = copyTogether(read.buffers);
    read.release();
    this.#unsent.hold(read.bytes);
    return copies;
  }

  #add(reader: PartitionReader, part: PartitionBatches, more: readonly Buffer[]): void {
    const before = this.#parts.get(reader);
    const buffers = before?.buffers ?? [];
    buffers.push(...more);
    this.bytes += part.batchBytes;
    const batchBytes = part.batchBytes + (before?.part.batchBytes ?? 0);
    this.#parts.set(reader, { part: { ...part, batchBytes }, buffers });
  }

  /** Of the partition's own bound; nothing at the end that was asked for. */
  #shareLeft(reader: PartitionReader): number {
    if (reader.isDone) return 0;
    return reader.bytesMax - (this.#parts.get(reader)?.part.batchBytes ?? 0);
  }

  /**
   * A read brings one batch at least, however large: where it might not fit, no other is on its way beside it. Nor
   * does a later one take its place meanwhile, which a busy partition would do in every answer.
   */
  #mustReadAlone(next: PartitionReader): boolean {
    const room = this.#messageBytesMax - this.bytes - this.#asked;
    const mayNotFit = ({ topic }: PartitionReader): boolean => topic.batchBytesMax > room;
    return this.#reading.some(({ reader }) => mayNotFit(reader) || mayNotFit(next));
  }

  /** In the order of the request: who named topics by name knows the parts by their place alone. */
  response(): FetchResponse {
    const partitions: PartitionBatches[] = [];
    const batches: Buffer[] = [];
    for (const reader of this.#opened) {
      if (!(reader instanceof PartitionReader)) {
        partitions.push(reader);
        continue;
      }
      const taken = this.#parts.get(reader);
      const waiting = this.#waiting.get(reader);
      if (taken !== undefined) {
        partitions.push(asOfNow(reader, taken.part));
        batches.push(...taken.buffers);
      } else if (waiting?.isBehind === true) {
        const late = reader.failed('NOT_CAUGHT_UP');
        if (late.kind === 'failed') partitions.push(late.part);
      } else {
        // Without a turn, since the answer was full, it is not known to be at the end.
        const isAtEnd = waiting !== undefined && reader.replica.highWatermark <= waiting.watermark;
        partitions.push(reader.emptyPart(isAtEnd || reader.isDone));
      }
    }
    const room = limits.maxClientMessageBytes - this.bytes;
    return { partitions: shortenedTo(partitions, room), batches };
  }
}

/**
 * A read brings one batch at least, so a turn ends where this one was given all that was left of the partition's
 * `share` and left batches behind, or brought a long batch of which no second fits. The batch that passes the share
 * comes in a later round, if the minimum needs it: the others have had their turn by then.
 */
function isLastRead({ caughtUp, batchBytes }: PartitionBatches, share: number): boolean {
  const readMax = limits.targetRpcMessageBytes;
  return !caughtUp && (share <= readMax || (batchBytes > readMax && 2 * batchBytes > share));
}

/** More may have been written while the answer waited, and found no room in it. */
function asOfNow(reader: PartitionReader, part: PartitionBatches): PartitionBatches {
  const highWatermark = reader.replica.highWatermark;
  if (highWatermark <= part.highWatermark) return part;
  return { ...part, highWatermark, caughtUp: part.caughtUp && reader.isDone };
}
