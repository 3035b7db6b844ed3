/**
 * Feeds one follower node: all partitions that this node leads and that one follows, on one stream.
 *
 * Batches are pushed as they are appended, from the very buffers that were received; what one turn
 * produced leaves in few frames. The stream's credit bounds what is under way, and each partition has
 * a window of its own, so that a slow one does not use up the credit of the others. Partitions with
 * nothing to say are not looked at.
 */
import {
  FollowerFrame,
  type OpenReplica,
  type ReplicaReport,
} from '../../proto/generated/highwater/peer/v1/replication.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkStream, LinkStreamHandlers } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import { encodeOpenAnswer, refusedOpen } from './answer-codec.ts';
import type { AnswerOpen } from './core/effects.ts';
import { FeedFrame } from './feed-frame.ts';
import { FeedSlot, type SlotFeed } from './feed-slot.ts';
import { feedStart, isPassed, readNext } from './feed-start.ts';
import { FeedTurns } from './feed-turns.ts';
import type { MovePace } from './move-pace.ts';
import type { Replica, ReplicaLookup } from './replica.ts';

export interface FollowerFeedOptions {
  readonly follower: NodeId;
  readonly stream: LinkStream;
  readonly lookup: ReplicaLookup;
  /** For replicas on the move. */
  readonly pace: MovePace;
  isAdded(replica: Replica): boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  onClosed(feed: FollowerFeed): void;
}

export class FollowerFeed implements SlotFeed {
  readonly follower: NodeId;
  readonly #options: FollowerFeedOptions;
  readonly #slots = new Map<number, FeedSlot>();
  readonly #byReplica = new Map<Replica, FeedSlot>();
  readonly #turns = new FeedTurns();
  readonly #answers: ReturnType<typeof encodeOpenAnswer>[] = [];
  readonly #schedule: () => void;
  #hasCredit = true;
  /** Of the frames that have not left. The credit counts their own bytes alone. */
  #bytesBeside = 0;
  #isClosed = false;

  constructor(options: FollowerFeedOptions) {
    this.#options = options;
    this.follower = options.follower;
    this.#schedule = oncePerTick(options.clock, () => this.#flush());
  }

  /** What the link calls. */
  readonly handlers: LinkStreamHandlers = {
    onFrame: (header, payload) => this.#onFrame(header, payload),
    onDrain: () => {
      this.#hasCredit = true;
      this.#schedule();
    },
    onClose: () => this.#close(),
  };

  /** The replica's answer to an opening. After `start`, batches follow. */
  answerOpen(replica: Replica, answer: AnswerOpen): void {
    const slot = this.#byReplica.get(replica);
    if (slot?.stream !== answer.stream || slot.brokerEpoch !== answer.brokerEpoch) return;
    this.#answers.push(encodeOpenAnswer(slot.number, answer));
    if (answer.answer.kind === 'start') {
      const end = replica.additions?.get(this.follower)?.logEnd ?? replica.log.endOffset;
      const pacedBelow = this.#options.isAdded(replica) ? end : offset(0);
      slot.start(answer.answer.from, answer.leaderEpoch, pacedBelow);
      this.#turns.add(slot);
    } else {
      slot.stop();
    }
    this.#schedule();
  }

  /** The replica no longer leads, or dropped this follower. */
  stop(replica: Replica, stream: number): void {
    const slot = this.#byReplica.get(replica);
    if (slot?.stream === stream) slot.stop();
  }

  wake(slot: FeedSlot): void {
    this.#turns.add(slot);
    this.#schedule();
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
        'follower-frame-refused',
        'A follower sent a frame that cannot be read.',
        { follower: this.follower, message },
      );
      this.close();
      return;
    }
    for (const open of frame.open) this.#onOpen(open);
    for (const report of frame.reports) this.#onReport(report);
    for (const number of frame.close) this.#forget(number, true);
  }

  #onOpen(open: OpenReplica): void {
    const replica = this.#options.lookup(open.topicId, open.partition);
    this.#forget(open.slot);
    if (replica === undefined) {
      this.#answers.push(refusedOpen(open.slot, open.stream, open.leaderEpoch));
      this.#schedule();
      return;
    }
    const earlier = this.#byReplica.get(replica);
    if (earlier !== undefined) this.#forget(earlier.number);
    const slot = new FeedSlot(this, replica, open);
    this.#slots.set(open.slot, slot);
    this.#byReplica.set(replica, slot);
    const { role } = replica.state;
    // The follower has heard first how the round ended. Refused, it would pause, and every ack with it.
    if (role.kind === 'promised' && role.epoch === open.leaderEpoch)
      replica.onceChanged(() => this.#findStart(slot, open));
    else this.#findStart(slot, open);
  }

  #findStart(slot: FeedSlot, open: OpenReplica): void {
    if (this.#slots.get(slot.number) !== slot) return;
    const start = feedStart(slot.replica.log, open);
    if (start === undefined) this.#opened(slot, open);
    else
      start.then(
        (base) => this.#opened(slot, open, base),
        () => this.#giveUp(slot),
      );
  }

  #opened(slot: FeedSlot, open: OpenReplica, base?: Offset): void {
    if (this.#slots.get(slot.number) !== slot) return;
    slot.base = base;
    const { brokerEpoch, stream, leaderEpoch, partitionEpoch, lastEpoch, logEnd } = open;
    slot.replica.step({
      kind: 'follower-opened',
      partitionEpoch,
      ...{ follower: this.follower, brokerEpoch, stream, leaderEpoch, lastEpoch, logEnd },
      ...(base === undefined ? {} : { base }),
    });
  }

  #onReport(report: ReplicaReport): void {
    const slot = this.#slots.get(report.slot);
    if (slot?.stream === report.stream) slot.reported(report);
  }

  #forget(number: number, hasLeft = false): void {
    const slot = this.#slots.get(number);
    if (slot === undefined) return;
    this.#slots.delete(number);
    this.#byReplica.delete(slot.replica);
    slot.close(hasLeft);
  }

  get #keepsTooMuch(): boolean {
    return this.#bytesBeside > limits.linkStreamCreditBytes;
  }

  #flush(): void {
    while (!this.#isClosed && this.#hasCredit && !this.#keepsTooMuch) {
      const frame = new FeedFrame();
      // Batches follow the answer that starts their stream. Collecting may find a stream to be over.
      if (this.#answers.length < limits.maxLinkFrameEntries) this.#collect(frame);
      const answers = this.#answers.splice(0, limits.maxLinkFrameEntries);
      if (answers.length === 0 && frame.isEmpty) return;
      const { bytesBeside, fetchedBytes } = frame;
      this.#bytesBeside += bytesBeside;
      this.#hasCredit = frame.send(this.#options.stream, answers, () => {
        if (this.#turns.readLeft(fetchedBytes) || this.#keepsTooMuch) this.#schedule();
        this.#bytesBeside -= bytesBeside;
      });
    }
  }

  /** Fills a frame with what the slots have that are due, each in turn. */
  #collect(frame: FeedFrame): void {
    const { pace } = this.#options;
    while (!frame.isFull) {
      const slot = this.#turns.next();
      if (slot === undefined) return;
      // A read begins in its turn and is paid for when it leaves: held, it would stay while others read.
      if (slot.isPaced && !slot.hasFetched && !pace.isFree) {
        this.#hold(slot);
        continue;
      }
      const { hasFetched } = slot;
      const taken = this.#take(slot, Math.min(frame.room, limits.targetRpcMessageBytes));
      if (taken === undefined) {
        const watermark = slot.watermarkToSend();
        if (watermark !== undefined) frame.addWatermark(watermark);
        continue;
      }
      if (slot.isPaced) pace.sent(taken.bytes);
      if (hasFetched) {
        this.#turns.readFramed(taken.bytes);
        frame.fetchedBytes += taken.bytes;
      }
      frame.addBatches(slot.sent(taken), taken);
      if (slot.hasMore || slot.owesStart) this.#turns.add(slot);
    }
  }

  #hold(slot: FeedSlot): void {
    if (slot.isHeld) return;
    slot.isHeld = true;
    this.#options.pace.whenFree(() => {
      slot.isHeld = false;
      slot.touched();
    });
  }

  /** Batches of a slot from memory; reads that need the disk come back later. */
  #take(slot: FeedSlot, bytesMax: number): LogRead | undefined {
    if (!slot.hasMore) return undefined;
    const read = readNext(slot, bytesMax);
    if (read instanceof Promise) {
      this.#awaitDisk(slot, read);
      return undefined;
    }
    // Retention has passed the follower: it opens again and is told where the log starts.
    if (isPassed(slot, read)) this.#refuse(slot);
    else if (read !== undefined && read.bytes > 0) return read;
    return undefined;
  }

  #awaitDisk(slot: FeedSlot, reading: Promise<LogRead>): void {
    const from = slot.next;
    slot.beginReading();
    this.#turns.readBegan();
    reading.then(
      (read) => {
        slot.endReading(from, read);
        this.#turns.readEnded(slot);
        this.#schedule();
      },
      (error: unknown) => {
        slot.endReading(from, undefined);
        this.#turns.readEnded(slot);
        this.#options.logger.error('feed-read-failed', 'A read for a follower failed.', {
          follower: this.follower,
          error,
        });
        this.#giveUp(slot);
      },
    );
  }

  /** It opens again: without an answer it would wait for batches for ever. */
  #giveUp(slot: FeedSlot): void {
    if (this.#slots.get(slot.number) === slot) this.#refuse(slot);
    this.#schedule();
  }

  #refuse(slot: FeedSlot): void {
    this.#answers.push(refusedOpen(slot.number, slot.stream, slot.epoch));
    this.#forget(slot.number);
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const number of [...this.#slots.keys()]) this.#forget(number);
    this.#options.onClosed(this);
  }
}
