/**
 * One partition on a follower's stream: the next offset to send, and how much is in flight. A slot
 * sends only after the core has started it at an offset on which both logs agree.
 *
 * Records are deleted by offset, so a log can start in the middle of a batch. Batches are always
 * sent whole: a new follower receives that entire batch first, and the log start offset after it.
 */
import type {
  OpenReplica,
  ReplicaReport,
  SlotBatches,
  SlotWatermark,
} from '../../../proto/generated/highwater/peer/v1/replication.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  type BrokerEpoch,
  type LeaderEpoch,
  leaderEpoch,
  minOffset,
  type Offset,
  offset,
} from '../../../proto/model/offset.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import type { PartitionLog } from '../../storage/log/partition-log.ts';
import { encodeProducers } from '../../storage/log-metadata.ts';
import { baseOffsetOf } from '../batch-offsets.ts';
import type { Replica } from '../replica.ts';
import type { LogSubscriber } from './log-subscribers.ts';

/**
 * The maximum bytes per partition that are sent but not yet reported as received. At 80 ms that is
 * 100 MB/s, more than a producer's five batches in flight can supply.
 */
const windowBytes = 8 * 1024 * 1024;

/** The most recent producers of a partition that a new replica is told about. */
const maxSeededProducers = 1_000;

/** The stream that owns a slot. */
export interface SlotFeed {
  readonly follower: NodeId;
  /** Schedules the slot, which may have batches or a high watermark to send. */
  wake(slot: FeedSlot): void;
}

export class FeedSlot implements LogSubscriber {
  /** Assigned by the follower; identifies the partition in every frame. */
  readonly number: number;
  readonly replica: Replica;
  readonly stream: number;
  /**
   * The follower's incarnation. A later one can connect while this link looks alive
   * (rule only-current-progress-counts).
   */
  readonly brokerEpoch: BrokerEpoch;
  readonly #feed: SlotFeed;
  #isStarted = false;
  /** Whether the follower's log had no records when it opened the slot. */
  #isFollowerEmpty = false;
  #epoch: LeaderEpoch = leaderEpoch(0);
  /** The base offset of the first batch to send, which may lie below the log start offset. */
  #firstBatchOffset: Offset | undefined;
  #nextOffset: Offset = offset(0);
  #watermarkSent = -1;
  #logStartSent: Offset | undefined;
  #isQueued = false;
  #isUnread = false;
  /** Records below this offset are subject to the reassignment throttle. */
  #throttledBelow: Offset = offset(0);
  #isAwaitingThrottle = false;
  #isReading = false;
  /** The result of a disk read that has not been sent yet. */
  #fetched: LogRead | undefined;
  /** End offsets and sizes of the unreported sends, oldest first. */
  readonly #inFlight = new Queue<{ readonly end: Offset; readonly bytes: number }>();
  #inFlightBytes = 0;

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
    replica.subscribers.add(this);
  }

  get isStarted(): boolean {
    return this.#isStarted;
  }

  /** The leader epoch in which the slot was started. */
  get epoch(): LeaderEpoch {
    return this.#epoch;
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  /** True if there are batches to send and the window is open. */
  get hasMore(): boolean {
    return (
      this.#isStarted &&
      !this.#isReading &&
      this.#inFlightBytes < windowBytes &&
      this.#nextOffset < this.replica.log.logEndOffset
    );
  }

  /**
   * True if there is at most a high watermark to send, and the follower has no use for it yet. The
   * next leader needs it, because below min ISR it could not advance its own.
   */
  get mayWait(): boolean {
    const { role } = this.replica.state;
    if (role.kind === 'leader' && role.transfer !== undefined) return false;
    return this.#isUnread && !this.hasMore && !this.hasUnsentLogStart;
  }

  get needsDisk(): boolean {
    return this.hasMore && !this.hasFetched && !this.replica.log.isInMemory(this.#nextOffset);
  }

  /** True if the next batches were read from disk and occupy memory for this slot alone. */
  get hasFetched(): boolean {
    return this.#fetched !== undefined;
  }

  get isThrottled(): boolean {
    return this.#nextOffset < this.#throttledBelow;
  }

  /**
   * Batch entries carry the high watermark but not the log start offset, which is sent separately.
   */
  get hasUnsentLogStart(): boolean {
    return this.#logStartToSend !== this.#logStartSent;
  }

  /** A follower can delete only records that it has, so never name a start beyond what was sent. */
  get #logStartToSend(): Offset {
    const { logStartOffset } = this.replica.log;
    return logStartOffset < this.#nextOffset ? logStartOffset : this.#nextOffset;
  }

  /** Passes the follower's open request to the core. `base` comes from `findFirstBatch`. */
  open(request: OpenReplica, base: Offset | undefined): void {
    this.#firstBatchOffset = base;
    this.#isFollowerEmpty = request.lastEpoch === undefined;
    this.replica.step({
      kind: 'follower-opened',
      follower: this.#feed.follower,
      brokerEpoch: this.brokerEpoch,
      stream: this.stream,
      leaderEpoch: request.leaderEpoch,
      partitionEpoch: request.partitionEpoch,
      lastEpoch: request.lastEpoch,
      logEndOffset: request.logEnd,
      ...(base === undefined ? {} : { base }),
    });
  }

  /**
   * The producer state for an empty follower of a tiered topic. The batches below `from` are still
   * readable, so as the next leader it must recognize their retries although it never copies them.
   */
  producersBelow(from: Offset): Buffer | 'loading' | undefined {
    const { log, reader } = this.replica;
    if (!this.#isFollowerEmpty || reader.remote === undefined || from === 0) return undefined;
    const snapshot = log.producers.current?.snapshotBelow(from, maxSeededProducers);
    return snapshot === undefined ? 'loading' : encodeProducers(snapshot);
  }

  start(from: Offset, epoch: LeaderEpoch, throttledBelow: Offset): void {
    this.#nextOffset = from;
    this.#epoch = epoch;
    this.#throttledBelow = throttledBelow;
    this.#isStarted = true;
    this.#fetched = undefined;
    this.#inFlight.clear();
    this.#inFlightBytes = 0;
  }

  /** Stops sending. The result of a read in flight is discarded. */
  stop(): void {
    this.#isStarted = false;
    this.#fetched = undefined;
  }

  /** `hasLeft` means that the follower closed the slot deliberately. */
  close(hasLeft: boolean, nowMs: number): void {
    this.stop();
    const { replica, brokerEpoch, stream } = this;
    const { follower } = this.#feed;
    replica.subscribers.remove(this);
    replica.step({ kind: 'follower-closed', follower, brokerEpoch, stream, nowMs, hasLeft });
  }

  notify(): void {
    if (this.#isStarted) this.#feed.wake(this);
  }

  /** Returns false if the slot is already queued. Cheaper than a set, and this runs per append. */
  markQueued(): boolean {
    if (this.#isQueued) return false;
    this.#isQueued = true;
    return true;
  }

  markDequeued(): void {
    this.#isQueued = false;
  }

  /** Wakes the slot once the throttle allows more bytes. */
  awaitThrottle(throttle: TokenBucket): void {
    if (this.#isAwaitingThrottle) return;
    this.#isAwaitingThrottle = true;
    throttle.whenAvailable(() => {
      this.#isAwaitingThrottle = false;
      this.notify();
    });
  }

  /** Frees the reported part of the window and passes the report to the core. */
  onReport({
    stream,
    leaderEpoch: epoch,
    logEnd,
    storedEnd,
    logStart,
    isUnread,
  }: ReplicaReport): void {
    this.#isUnread = isUnread === true;
    const wasFull = this.#inFlightBytes >= windowBytes;
    while ((this.#inFlight.at(0)?.end ?? Infinity) <= logEnd) {
      this.#inFlightBytes -= this.#inFlight.shift()?.bytes ?? 0;
    }
    if (wasFull && this.hasMore) this.#feed.wake(this);
    this.replica.step({
      kind: 'follower-reported',
      follower: this.#feed.follower,
      brokerEpoch: this.brokerEpoch,
      stream,
      leaderEpoch: epoch,
      logEndOffset: logEnd,
      storedEnd,
      logStartOffset: logStart,
    });
  }

  /**
   * Returns the next batches, a promise if they need the disk, or undefined if they were deleted.
   */
  readNext(maxBytes: number): LogRead | Promise<LogRead> | undefined {
    const { log } = this.replica;
    const fetched = this.#fetched;
    const from = this.#nextOffset;
    this.#fetched = undefined;
    if (from >= log.logStartOffset)
      return fetched ?? log.read({ from, maxBytes, upTo: log.logEndOffset });
    // Below the log start offset, only the batch that contains it can still be sent.
    if (from !== this.#firstBatchOffset) return undefined;
    const read =
      fetched ?? log.read({ from: log.logStartOffset, maxBytes, upTo: log.logEndOffset });
    if (read instanceof Promise) return read;
    const first = read.buffers[0];
    return first !== undefined && baseOffsetOf(first) === from ? read : undefined;
  }

  /** Pauses sending during a disk read. Returns the offset to pass to `endDiskRead`. */
  beginDiskRead(): Offset {
    this.#isReading = true;
    return this.#nextOffset;
  }

  endDiskRead(from: Offset, read: LogRead | undefined): void {
    this.#isReading = false;
    if (this.#isStarted && from === this.#nextOffset) this.#fetched = read;
  }

  /** Advances past the batches and returns their frame entry. */
  markSent({ bytes, endOffset }: LogRead): SlotBatches {
    const { highWatermark } = this.replica;
    const baseOffset = this.#nextOffset;
    this.#nextOffset = endOffset;
    this.#inFlight.push({ end: endOffset, bytes });
    this.#inFlightBytes += bytes;
    this.#watermarkSent = highWatermark;
    return {
      slot: this.number,
      stream: this.stream,
      leaderEpoch: this.#epoch,
      baseOffset,
      bytes,
      highWatermark,
    };
  }

  /** Returns a frame entry if the high watermark or log start offset changed since the last one. */
  takeWatermark(): SlotWatermark | undefined {
    const { highWatermark } = this.replica;
    if (!this.#isStarted) return undefined;
    if (highWatermark === this.#watermarkSent && !this.hasUnsentLogStart) return undefined;
    this.#watermarkSent = highWatermark;
    this.#logStartSent = this.#logStartToSend;
    return {
      slot: this.number,
      stream: this.stream,
      leaderEpoch: this.#epoch,
      highWatermark,
      logStart: this.#logStartSent,
    };
  }
}

/**
 * Looks up the base offset of the first batch for a follower that is empty or behind the log start.
 * Undefined means that the follower's end or the log start offset can be used as it is.
 */
export function findFirstBatch(
  log: PartitionLog,
  { lastEpoch, logEnd }: Pick<OpenReplica, 'lastEpoch' | 'logEnd'>,
): Promise<Offset | undefined> | undefined {
  const start = log.logStartOffset;
  if (lastEpoch === undefined) {
    // An empty follower beyond this log's end has to restart its log anyway.
    if (logEnd > log.logEndOffset) return undefined;
    const at = logEnd > start ? logEnd : start;
    return at > 0 ? baseOf(log, at) : undefined;
  }
  // Compaction may have merged empty batches across both the follower's end and the log start.
  if (logEnd < start) return baseOf(log, start).then((base) => (base < logEnd ? undefined : base));
  return lastEpoch < (log.epochs[0]?.epoch ?? 0) ? baseOf(log, start) : undefined;
}

/** The base offset of the batch that contains `at`. It may lie below the log start offset. */
async function baseOf(log: PartitionLog, at: Offset): Promise<Offset> {
  if (at >= log.logEndOffset) return at;
  const read = await log.read({ from: at, maxBytes: 1, upTo: log.logEndOffset });
  const base = read.buffers[0] === undefined ? at : baseOffsetOf(read.buffers[0]);
  read.release();
  return minOffset(base, at);
}
