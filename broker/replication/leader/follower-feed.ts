/**
 * The leader side of replication to one follower broker. A single link stream carries every partition
 * that this broker leads and the other follows. What the core calls a stream is one partition's slot in it.
 *
 * Unlike in Kafka, batches are pushed as they are appended, without copying the producer's buffers.
 * The output of one event-loop tick is coalesced into few frames. The stream's credit limits the
 * bytes in flight, and each partition has its own window so that a slow one cannot use up that
 * credit. Idle partitions cost nothing.
 *
 * A frame with only high watermarks would wake the follower a second time for every write. On a busy
 * stream they wait briefly for the next batches, unless the follower has readers.
 */
import {
  FollowerFrame,
  LeaderFrame,
  type OpenReplica,
  type ReplicaReport,
  type SlotBatches,
  type SlotWatermark,
} from '../../../proto/generated/highwater/peer/v1/replication.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { joinChunks, retainedOverhead } from '../../../proto/model/primitives/buffer-retention.ts';
import { type Clock, DeadlineTimer } from '../../../proto/runtime/clock.ts';
import type { LinkStream, LinkStreamHandlers } from '../../../proto/runtime/link.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { oncePerTick, outputStages } from '../../../proto/runtime/tick.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import type { OpenResponse, RespondToOpen } from '../core/effects.ts';
import type { Replica, ReplicaLookup } from '../replica.ts';
import { FeedScheduler } from './feed-scheduler.ts';
import { FeedSlot, findFirstBatch, type SlotFeed } from './feed-slot.ts';

export interface FollowerFeedOptions {
  readonly follower: NodeId;
  readonly stream: LinkStream;
  readonly lookup: ReplicaLookup;
  /** The reassignment throttle, shared by all feeds of this broker. */
  readonly throttle: TokenBucket;
  isThrottled(replica: Replica): boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  onClosed(feed: FollowerFeed): void;
}

/** How long a new high watermark waits for batches to travel with. It waits for no response. */
const maxWatermarkDelayMs = 25;
/** A stream is busy if it has sent this many frames of batches within one interval. */
const busy = { frames: 100, intervalMs: 2_000 };

export class FollowerFeed implements SlotFeed {
  readonly follower: NodeId;
  readonly #options: FollowerFeedOptions;
  readonly #slots = new Map<number, FeedSlot>();
  readonly #byReplica = new Map<Replica, FeedSlot>();
  /** Where each log's last read failed. A follower retries many times a second until it is repaired. */
  readonly #failedReads = new WeakMap<Replica, number>();
  readonly #scheduler = new FeedScheduler();
  readonly #responses: WireOpenResponse[] = [];
  readonly #schedule: () => void;
  readonly #watermarkTimer: DeadlineTimer;
  #interval = { endMs: 0, frames: 0 };
  #busyUntilMs = 0;
  #hasCredit = true;
  /** Memory that unsent frames retain beyond their own bytes, which the credit does not count. */
  #retainedBytes = 0;
  #isClosed = false;

  constructor(options: FollowerFeedOptions) {
    this.#options = options;
    this.follower = options.follower;
    this.#schedule = oncePerTick(outputStages(options.clock), () => this.#flush());
    this.#watermarkTimer = new DeadlineTimer(options.clock, this.#schedule);
  }

  readonly handlers: LinkStreamHandlers = {
    onFrame: (header, payload) => this.#onFrame(header, payload),
    onDrain: () => {
      this.#hasCredit = true;
      this.#schedule();
    },
    onClose: () => this.#close(),
  };

  /** Sends the core's response to an open request. After `start`, batches follow. */
  respondToOpen(replica: Replica, effect: RespondToOpen): void {
    const slot = this.#byReplica.get(replica);
    if (slot?.stream !== effect.stream || slot.brokerEpoch !== effect.brokerEpoch) return;
    const { stream, leaderEpoch, response } = effect;
    const result = encodeOpenResponse(response, slot);
    this.#responses.push({ slot: slot.number, stream, leaderEpoch, result });
    if (result?.kind === 'start' && response.kind === 'start') {
      const end =
        replica.status.additions?.get(this.follower)?.logEndOffset ?? replica.log.logEndOffset;
      const throttledBelow = this.#options.isThrottled(replica) ? end : offset(0);
      slot.start(response.from, leaderEpoch, throttledBelow);
      this.#scheduler.add(slot);
    } else {
      slot.stop();
    }
    this.#schedule();
  }

  /** Stops sending a partition that this broker no longer leads. */
  stop(replica: Replica, stream: number): void {
    const slot = this.#byReplica.get(replica);
    if (slot?.stream === stream) slot.stop();
  }

  wake(slot: FeedSlot): void {
    this.#scheduler.add(slot);
    if (!slot.mayWait) return this.#schedule();
    const nowMs = this.#options.clock.now();
    if (nowMs < this.#busyUntilMs) this.#watermarkTimer.arm(nowMs + maxWatermarkDelayMs);
    else this.#schedule();
  }

  close(): void {
    this.#options.stream.close();
    this.#close();
  }

  #onFrame(header: Buffer, payload: Buffer): void {
    if (payload.length > 0) this.#options.stream.consumed(payload.length);
    let frame: FollowerFrame;
    try {
      frame = FollowerFrame.decode(header);
    } catch (caught) {
      const { message } = HighwaterError.from(caught);
      this.#options.logger.warn(
        'follower-frame-rejected',
        'Received a malformed frame from a follower; closing its replication stream.',
        { follower: this.follower, message },
      );
      this.close();
      return;
    }
    for (const open of frame.open) this.#onOpen(open);
    for (const report of frame.reports) this.#onReport(report);
    for (const number of frame.close) this.#closeSlot(number, true);
  }

  #onOpen(open: OpenReplica): void {
    const replica = this.#options.lookup(open.topicId, open.partition);
    this.#closeSlot(open.slot);
    if (replica === undefined) {
      this.#responses.push(rejectedOpen(open.slot, open.stream, open.leaderEpoch));
      this.#schedule();
      return;
    }
    const earlier = this.#byReplica.get(replica);
    if (earlier !== undefined) this.#closeSlot(earlier.number);
    const slot = new FeedSlot(this, replica, open);
    this.#slots.set(open.slot, slot);
    this.#byReplica.set(replica, slot);
    const { role } = replica.state;
    // The follower learned the election result first. Wait for it instead of rejecting, which would
    // make the follower back off and delay every acknowledgement.
    if (role.kind === 'electing' && role.epoch === open.leaderEpoch)
      replica.reader.onceChanged(() => this.#beginOpen(slot, open));
    else this.#beginOpen(slot, open);
  }

  #beginOpen(slot: FeedSlot, open: OpenReplica): void {
    if (this.#slots.get(slot.number) !== slot) return;
    const start = findFirstBatch(slot.replica.log, open);
    if (start === undefined) this.#completeOpen(slot, open);
    else
      start.then(
        (base) => this.#completeOpen(slot, open, base),
        () => this.#rejectIfCurrent(slot),
      );
  }

  #completeOpen(slot: FeedSlot, open: OpenReplica, base?: Offset): void {
    if (this.#slots.get(slot.number) === slot) slot.open(open, base);
  }

  #onReport(report: ReplicaReport): void {
    const slot = this.#slots.get(report.slot);
    if (slot?.stream === report.stream) slot.onReport(report);
  }

  #closeSlot(number: number, hasLeft = false): void {
    const slot = this.#slots.get(number);
    if (slot === undefined) return;
    this.#slots.delete(number);
    this.#byReplica.delete(slot.replica);
    slot.close(hasLeft, this.#options.clock.now());
  }

  get #retainsTooMuch(): boolean {
    return this.#retainedBytes > limits.linkStreamCreditBytes;
  }

  #flush(): void {
    while (!this.#isClosed && this.#hasCredit && !this.#retainsTooMuch) {
      if (this.#responses.length === 0 && this.#scheduler.isEmpty) return;
      const frame = new FeedFrame();
      // Batches must not overtake the response that starts their stream, so add them only if all
      // responses fit. Filling the frame can itself add rejections.
      const capacity = responsesPerFrame(this.#responses);
      if (this.#responses.length < capacity) this.#fillFrame(frame);
      const responses = this.#responses.splice(0, capacity);
      if (responses.length === 0 && frame.isEmpty) return;
      if (frame.hasBatches) this.#countFrame();
      const { retainedBytes, fetchedBytes } = frame;
      this.#retainedBytes += retainedBytes;
      this.#hasCredit = frame.send(this.#options.stream, responses, () => {
        if (this.#scheduler.onSent(fetchedBytes) || this.#retainsTooMuch) this.#schedule();
        this.#retainedBytes -= retainedBytes;
      });
    }
  }

  #countFrame(): void {
    const nowMs = this.#options.clock.now();
    if (nowMs >= this.#interval.endMs)
      this.#interval = { endMs: nowMs + busy.intervalMs, frames: 0 };
    if (++this.#interval.frames >= busy.frames) this.#busyUntilMs = nowMs + busy.intervalMs;
  }

  /** Fills a frame from the ready slots, round-robin. */
  #fillFrame(frame: FeedFrame): void {
    const { throttle } = this.#options;
    while (!frame.isFull) {
      const slot = this.#scheduler.next();
      if (slot === undefined) return;
      const { hasFetched } = slot;
      // Throttle before a disk read, never after it: held-back results would pile up in memory.
      if (slot.isThrottled && !hasFetched && !throttle.isAvailable) {
        slot.awaitThrottle(throttle);
        continue;
      }
      const read = this.#read(slot, Math.min(frame.freeBytes, limits.targetRpcMessageBytes));
      if (read === undefined) {
        const update = slot.takeWatermark();
        if (update !== undefined) frame.addWatermark(update);
        continue;
      }
      if (slot.isThrottled) throttle.consume(read.bytes);
      if (hasFetched) this.#scheduler.onFramed(read.bytes);
      frame.addBatches(slot.markSent(read), read, hasFetched);
      if (slot.hasMore || slot.hasUnsentLogStart) this.#scheduler.add(slot);
    }
  }

  /** Returns the slot's next batches if they are in memory; otherwise starts a disk read. */
  #read(slot: FeedSlot, maxBytes: number): LogRead | undefined {
    if (!slot.hasMore) return undefined;
    const read = slot.readNext(maxBytes);
    // If the records were deleted, the follower reopens and learns the new log start offset.
    if (read === undefined) this.#reject(slot);
    else if (read instanceof Promise) this.#awaitDisk(slot, read);
    else if (read.bytes > 0) return read;
    return undefined;
  }

  #awaitDisk(slot: FeedSlot, reading: Promise<LogRead>): void {
    const from = slot.beginDiskRead();
    this.#scheduler.onReadStarted();
    reading.then(
      (read) => {
        slot.endDiskRead(from, read);
        this.#scheduler.onReadFinished(slot);
        this.#schedule();
      },
      (error: unknown) => {
        slot.endDiskRead(from, undefined);
        this.#scheduler.onReadFinished(slot);
        const message = 'Could not read the log for a follower; it will reopen its stream.';
        if (this.#failedReads.get(slot.replica) !== from)
          this.#options.logger.error('feed-read-failed', message, {
            follower: this.follower,
            error,
          });
        this.#failedReads.set(slot.replica, from);
        this.#rejectIfCurrent(slot);
      },
    );
  }

  /** Makes the follower reopen. Without a rejection it would wait for batches forever. */
  #rejectIfCurrent(slot: FeedSlot): void {
    if (this.#slots.get(slot.number) === slot) this.#reject(slot);
    this.#schedule();
  }

  #reject(slot: FeedSlot): void {
    this.#responses.push(rejectedOpen(slot.number, slot.stream, slot.epoch));
    this.#closeSlot(slot.number);
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#watermarkTimer.cancel();
    for (const number of [...this.#slots.keys()]) this.#closeSlot(number);
    this.#options.onClosed(this);
  }
}

/** One outgoing frame under construction, with the batches and high watermarks of many slots. */
class FeedFrame {
  readonly #batches: SlotBatches[] = [];
  readonly #watermarks: SlotWatermark[] = [];
  /** Released once the frame has been sent. */
  readonly #reads: LogRead[] = [];
  readonly #payload: Buffer[] = [];
  freeBytes: number = limits.maxCoalescedBytes;
  /** The payload bytes that were read from disk. */
  fetchedBytes = 0;

  get isEmpty(): boolean {
    return this.#entries === 0;
  }

  get hasBatches(): boolean {
    return this.#batches.length > 0;
  }

  get isFull(): boolean {
    return this.freeBytes <= 0 || this.#entries >= limits.maxLinkFrameEntries;
  }

  get #entries(): number {
    return this.#batches.length + this.#watermarks.length;
  }

  /** Memory retained beyond the payload: recent batches are views into whole produce requests. */
  get retainedBytes(): number {
    return retainedOverhead(this.#payload);
  }

  addBatches(entry: SlotBatches, read: LogRead, isFromDisk: boolean): void {
    this.#batches.push(entry);
    this.#reads.push(read);
    for (const buffer of read.buffers) this.#payload.push(buffer);
    this.freeBytes -= read.bytes;
    if (isFromDisk) this.fetchedBytes += read.bytes;
  }

  addWatermark(entry: SlotWatermark): void {
    this.#watermarks.push(entry);
  }

  /**
   * Sends the frame with the given open responses. Returns false if the stream is out of credit.
   */
  send(stream: LinkStream, opened: WireOpenResponse[], onSent: () => void): boolean {
    const reads = this.#reads;
    const entries = { opened, batches: this.#batches, watermarks: this.#watermarks };
    return stream.send(joinChunks(LeaderFrame.encode(entries)), this.#payload, () => {
      for (const read of reads) read.release();
      onSent();
    });
  }
}

type WireOpenResponse = LeaderFrame['opened'][number];

/** A producer snapshot ends its frame, because several could exceed the header's size limit. */
function responsesPerFrame(responses: readonly WireOpenResponse[]): number {
  const index = responses.findIndex(
    ({ result }) => result?.kind === 'start' && result.value.producers !== undefined,
  );
  return Math.min(index < 0 ? Infinity : index + 1, limits.maxLinkFrameEntries);
}

/** A rejection that makes the follower reopen the partition, here or at a new leader. */
function rejectedOpen(slot: number, stream: number, leaderEpoch: LeaderEpoch): WireOpenResponse {
  return { slot, stream, leaderEpoch, result: { kind: 'refused', value: 'NOT_LEADER' } };
}

function encodeOpenResponse(response: OpenResponse, slot: FeedSlot): WireOpenResponse['result'] {
  switch (response.kind) {
    case 'start': {
      const { epochStart, highWatermark, from, logStartOffset: logStart } = response;
      const producers = slot.producersBelow(from);
      // The first batch would end the follower's only chance to get them, so it has to ask again.
      if (producers === 'loading') return { kind: 'refused', value: 'NOT_LEADER' };
      return { kind: 'start', value: { epochStart, highWatermark, from, logStart, producers } };
    }
    case 'diverged':
      return { kind: 'diverging', value: { epoch: response.epoch, endOffset: response.endOffset } };
    case 'reset':
      return { kind: 'reset', value: { logStart: response.logStartOffset } };
    case 'rejected':
      return { kind: 'refused', value: response.code };
  }
}
