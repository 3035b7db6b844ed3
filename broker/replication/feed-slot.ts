/**
 * One partition on a follower's stream: how far it was sent, and how much of that is not yet reported
 * back. Only a started slot sends; the start names the offset on which both logs agree.
 */
import type {
  OpenReplica,
  ReplicaReport,
  SlotBatches,
  SlotWatermark,
} from '../../proto/generated/highwater/peer/v1/replication.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  leaderEpoch,
  type Offset,
  offset,
} from '../../proto/model/offset.ts';
import { Queue } from '../../proto/model/queue.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import type { Replica } from './replica.ts';

/** Bytes of one partition sent and not reported as received. */
const windowBytes = 8 * 1024 * 1024;

/** The stream that a slot is on. */
export interface SlotFeed {
  readonly follower: NodeId;
  /** The slot may have batches or a watermark to send: it has its turn soon. */
  wake(slot: FeedSlot): void;
}

export class FeedSlot {
  readonly #feed: SlotFeed;
  /** It waits for its turn in the next frames. */
  isDue = false;
  readonly number: number;
  readonly replica: Replica;
  readonly stream: number;
  /** The incarnation that opened it: a later one may come before its link is known to be dead (rule B1.3). */
  readonly brokerEpoch: BrokerEpoch;
  /** The base of the batch to begin with, if the log begins inside it. */
  base: Offset | undefined;
  /** The next offset to send. */
  next: Offset = offset(0);
  isStarted = false;
  /** The epoch in which it was started. */
  epoch: LeaderEpoch = leaderEpoch(0);
  /** It waits for its turn to send what lies below `pacedBelow`. */
  isHeld = false;
  /** What was there when a replica on the move was added is sent at a bounded rate. */
  #pacedBelow: Offset = offset(0);
  #watermarkSent = -1;
  #startSent: Offset | undefined;
  #isReading = false;
  #fetched: LogRead | undefined;
  /** Ends and sizes of what is under way, oldest first. */
  readonly #underWay = new Queue<{ readonly end: Offset; readonly bytes: number }>();
  /** Their sum; only read by others. */
  bytesUnderWay = 0;

  constructor(
    feed: SlotFeed,
    replica: Replica,
    { slot, stream, brokerEpoch }: Pick<OpenReplica, 'slot' | 'stream' | 'brokerEpoch'>,
  ) {
    this.#feed = feed;
    this.number = slot;
    this.replica = replica;
    this.stream = stream;
    this.brokerEpoch = brokerEpoch;
    replica.feedSlots = replica.feedSlots.concat(this);
  }

  /** The replica appended, or its watermark moved. */
  touched(): void {
    if (this.isStarted) this.#feed.wake(this);
  }

  start(from: Offset, epoch: LeaderEpoch, pacedBelow: Offset): void {
    this.next = from;
    this.epoch = epoch;
    this.#pacedBelow = pacedBelow;
    this.isStarted = true;
    this.#fetched = undefined;
    this.#underWay.clear();
    this.bytesUnderWay = 0;
  }

  stop(): void {
    this.isStarted = false;
    this.#fetched = undefined;
  }

  /** The stream is at its end, or its link; `hasLeft`: by the follower's word. A read under way brings nothing any more. */
  close(hasLeft: boolean): void {
    this.stop();
    const { replica, brokerEpoch, stream } = this;
    const { follower } = this.#feed;
    const { nowMs } = replica;
    replica.feedSlots = replica.feedSlots.filter((slot) => slot !== this);
    replica.step({ kind: 'follower-closed', follower, brokerEpoch, stream, nowMs, hasLeft });
  }

  /** True while there is something to send and the window is open. */
  get hasMore(): boolean {
    return (
      this.isStarted &&
      !this.#isReading &&
      this.bytesUnderWay < windowBytes &&
      this.next < this.replica.log.endOffset
    );
  }

  /** What comes next has to be read from the files first. */
  get needsDisk(): boolean {
    return this.hasMore && this.#fetched === undefined && !this.replica.log.isInMemory(this.next);
  }

  /** What comes next was read from the files, and is in memory for this slot alone. */
  get hasFetched(): boolean {
    return this.#fetched !== undefined;
  }

  /** What comes next is sent at a bounded rate. */
  get isPaced(): boolean {
    return this.next < this.#pacedBelow;
  }

  /** A report may open the window for more. The replica takes it as one of the incarnation that opened this. */
  reported({ stream, leaderEpoch: epoch, logEnd, storedEnd, logStart }: ReplicaReport): void {
    const wasFull = this.bytesUnderWay >= windowBytes;
    while ((this.#underWay.at(0)?.end ?? Infinity) <= logEnd) {
      this.bytesUnderWay -= this.#underWay.shift()?.bytes ?? 0;
    }
    if (wasFull && this.hasMore) this.#feed.wake(this);
    this.replica.step({
      kind: 'follower-reported',
      follower: this.#feed.follower,
      brokerEpoch: this.brokerEpoch,
      stream,
      leaderEpoch: epoch,
      logEnd,
      storedEnd,
      logStart,
    });
  }

  /** What goes before the batches in the frame; moves on behind them. */
  sent({ bytes, endOffset }: LogRead): SlotBatches {
    const baseOffset = this.next;
    this.next = endOffset;
    this.#underWay.push({ end: endOffset, bytes });
    this.bytesUnderWay += bytes;
    this.#watermarkSent = this.replica.highWatermark;
    return {
      slot: this.number,
      stream: this.stream,
      leaderEpoch: this.epoch,
      baseOffset,
      bytes,
      highWatermark: this.replica.highWatermark,
    };
  }

  /** Batches tell the follower of the watermark, and not where the log starts. */
  get owesStart(): boolean {
    return this.#startToTell !== this.#startSent;
  }

  /** A follower deletes only what it has: a start inside the batch that is next is told after it. */
  get #startToTell(): Offset {
    const { startOffset } = this.replica.log;
    return startOffset < this.next ? startOffset : this.next;
  }

  /** A watermark or log start that the follower has not been told yet. */
  watermarkToSend(): SlotWatermark | undefined {
    const { highWatermark: watermark } = this.replica;
    if (!this.isStarted || (watermark === this.#watermarkSent && !this.owesStart)) return undefined;
    this.#watermarkSent = watermark;
    this.#startSent = this.#startToTell;
    return {
      slot: this.number,
      stream: this.stream,
      leaderEpoch: this.epoch,
      highWatermark: watermark,
      logStart: this.#startSent,
    };
  }

  /** One read from disk at a time; nothing is sent meanwhile. */
  beginReading(): void {
    this.#isReading = true;
  }

  endReading(from: Offset, read: LogRead | undefined): void {
    this.#isReading = false;
    if (this.isStarted && from === this.next) this.#fetched = read;
  }

  /** What a cold read brought, once. */
  fetched(): LogRead | undefined {
    const read = this.#fetched;
    this.#fetched = undefined;
    return read;
  }
}
