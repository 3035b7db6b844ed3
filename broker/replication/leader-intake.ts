/**
 * Takes from one leader node: every partition that this node follows there, on one stream. Openings
 * and reports of one turn leave in one frame; of several reports of a partition the last is enough,
 * since it tells how far the replica is, not what came. One that says nothing new of what is stored
 * decides nothing at the leader, and waits a moment for the one that will: each frame wakes two nodes.
 *
 * Credit is given back once the log has taken the bytes and is not behind with writing them, so a
 * slow disk slows its leader and never fills the memory.
 */
import {
  FollowerFrame,
  LeaderFrame,
  type OpenReplica,
  type ReplicaReport,
} from '../../proto/generated/highwater/peer/v1/replication.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkCloseReason, LinkStream, LinkStreamHandlers } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { decodeOpenAnswer } from './answer-codec.ts';
import type { OpenStream, Report } from './core/effects.ts';
import { FollowedStart } from './followed-start.ts';
import type { Replica } from './replica.ts';

export interface LeaderIntakeOptions {
  readonly leader: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  openLink(handlers: LinkStreamHandlers): LinkStream;
  /** The leader took an opening: it leads, and knows that it does. */
  onTaken(): void;
  onClosed(intake: LeaderIntake, reason: LinkCloseReason): void;
}

interface IntakeSlot {
  readonly number: number;
  readonly replica: Replica;
  /** Made with the first deletion: every watermark tells a start, and most partitions never have a new one. */
  start: FollowedStart | undefined;
  stream: number;
  /** The stored end that this stream has reported last; `none` before its first report. */
  storedTold: Offset | undefined | 'none';
}

/** A report that can wait is sent by itself after so long. */
const waitMsMax = 10;

export class LeaderIntake {
  readonly leader: NodeId;
  readonly #options: LeaderIntakeOptions;
  readonly #link: LinkStream;
  readonly #slots = new Map<number, IntakeSlot>();
  readonly #byReplica = new Map<Replica, IntakeSlot>();
  #nextSlot = 1;
  #opens: OpenReplica[] = [];
  #reports = new Map<number, ReplicaReport>();
  #closes: number[] = [];
  #isScheduled = false;
  #isWaiting = false;
  #isClosed = false;

  constructor(options: LeaderIntakeOptions) {
    this.#options = options;
    this.leader = options.leader;
    this.#link = options.openLink({
      onFrame: (header, payload) => this.#onFrame(header, payload),
      onClose: (reason) => this.#onClose(reason),
    });
  }

  /** Asks for a stream of a partition; replaces an earlier one of the same replica. */
  open(replica: Replica, effect: OpenStream): void {
    let slot = this.#byReplica.get(replica);
    if (slot === undefined) {
      const number = this.#nextSlot++;
      slot = { number, replica, start: undefined, stream: effect.stream, storedTold: 'none' };
      this.#slots.set(slot.number, slot);
      this.#byReplica.set(replica, slot);
    }
    slot.stream = effect.stream;
    slot.storedTold = 'none';
    this.#reports.delete(slot.number);
    this.#opens.push({
      slot: slot.number,
      topicId: replica.topicId,
      partition: replica.partition,
      leaderEpoch: effect.leaderEpoch,
      partitionEpoch: effect.partitionEpoch,
      brokerEpoch: effect.brokerEpoch,
      lastEpoch: effect.lastEpoch,
      logEnd: effect.logEnd,
      stream: effect.stream,
    });
    this.#schedule();
  }

  report(replica: Replica, effect: Report): void {
    const slot = this.#byReplica.get(replica);
    if (slot === undefined || slot.stream !== effect.stream) return;
    const { stream, leaderEpoch, logEnd, storedEnd, logStart } = effect;
    const { number } = slot;
    this.#reports.set(number, { slot: number, stream, leaderEpoch, logEnd, storedEnd, logStart });
    if (slot.storedTold === storedEnd) return this.#wait();
    slot.storedTold = storedEnd;
    this.#schedule();
  }

  /** The replica follows somebody else. */
  forget(replica: Replica): void {
    const slot = this.#byReplica.get(replica);
    if (slot === undefined) return;
    this.#byReplica.delete(replica);
    this.#slots.delete(slot.number);
    this.#reports.delete(slot.number);
    this.#closes.push(slot.number);
    this.#schedule();
  }

  close(): void {
    this.#link.close();
    this.#onClose('local');
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isClosed) return;
    this.#isScheduled = true;
    this.#options.clock.soon(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #wait(): void {
    if (this.#isWaiting || this.#isScheduled) return;
    this.#isWaiting = true;
    this.#options.clock.after(waitMsMax, () => {
      this.#isWaiting = false;
      if (this.#reports.size > 0) this.#schedule();
    });
  }

  #flush(): void {
    if (this.#isClosed) return;
    const all = { open: this.#opens, reports: [...this.#reports.values()], close: this.#closes };
    this.#opens = [];
    this.#reports = new Map();
    this.#closes = [];
    for (const frame of framesOf(all)) this.#link.send(Buffer.concat(FollowerFrame.encode(frame)));
  }

  #onFrame(header: Buffer, payload: Buffer): void {
    let frame: LeaderFrame;
    try {
      frame = LeaderFrame.decode(header);
    } catch (caught) {
      this.#refuse(HighwaterError.from(caught).message);
      return;
    }
    for (const wire of frame.opened) {
      const slot = this.#slots.get(wire.slot);
      const answer = decodeOpenAnswer(wire);
      if (slot?.stream !== wire.stream || answer === undefined) continue;
      const { stream, leaderEpoch } = wire;
      // A leader also refuses a stream that it had started, when its log no longer reaches back.
      if (answer.kind === 'refused') {
        slot.replica.step({ kind: 'stream-closed', stream });
        continue;
      }
      this.#options.onTaken();
      slot.replica.step({ kind: 'stream-answered', stream, leaderEpoch, answer });
    }
    const slow = this.#takeBatches(frame, payload);
    for (const mark of frame.watermarks) {
      const slot = this.#slots.get(mark.slot);
      if (slot?.stream !== mark.stream) continue;
      const { stream, leaderEpoch, highWatermark } = mark;
      const baseOffset = slot.replica.log.endOffset;
      slot.replica.takeReplicated({
        stream,
        leaderEpoch,
        baseOffset,
        bytes: nothing,
        watermark: highWatermark,
      });
      // The core's start is the one that is reported, and it may be behind the log's.
      if (mark.logStart <= slot.replica.state.log.start) continue;
      slot.start ??= new FollowedStart(slot.replica, this.#options);
      // Judged by the watermark that came with it.
      slot.start.told(mark.logStart, stream);
    }
    this.#giveCredit(payload.length, slow);
  }

  /** Hands each slot its share of the payload; returns the logs that are behind with writing. */
  #takeBatches(frame: LeaderFrame, payload: Buffer): Replica[] {
    const slow: Replica[] = [];
    let at = 0;
    for (const entry of frame.batches) {
      const bytes = payload.subarray(at, at + entry.bytes);
      at += entry.bytes;
      const slot = this.#slots.get(entry.slot);
      if (slot?.stream !== entry.stream) continue;
      const { stream, leaderEpoch, baseOffset, highWatermark } = entry;
      if (!slot.replica.log.hasRoomFor(bytes.length)) {
        // Where an append is refused the log has failed: so nothing is appended, and a new stream begins here.
        slot.replica.step({ kind: 'stream-closed', stream });
        slow.push(slot.replica);
        continue;
      }
      const isTaken =
        bytes.length === entry.bytes &&
        slot.replica.takeReplicated({
          stream,
          leaderEpoch,
          baseOffset,
          bytes,
          watermark: highWatermark,
        });
      if (!isTaken) {
        this.#refuse(
          `batches of ${slot.replica.topicId}/${slot.replica.partition} at ${baseOffset} are damaged or do not fit`,
        );
        return slow;
      }
      if (slot.replica.log.isBacklogged) slow.push(slot.replica);
    }
    return slow;
  }

  #giveCredit(bytes: number, slow: readonly Replica[]): void {
    if (bytes === 0) return;
    if (slow.length === 0) {
      this.#link.consumed(bytes);
      return;
    }
    void Promise.all(slow.map((replica) => replica.log.drained())).then(() =>
      this.#link.consumed(bytes),
    );
  }

  /** A leader whose bytes cannot be trusted is left and asked again (row F25). */
  #refuse(message: string): void {
    this.#options.logger.error(
      'leader-frame-refused',
      'A leader sent what cannot be taken; its stream is opened again.',
      {
        leader: this.leader,
        message,
      },
    );
    this.close();
  }

  #onClose(reason: LinkCloseReason): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const slot of this.#slots.values())
      slot.replica.step({ kind: 'stream-closed', stream: slot.stream });
    this.#options.onClosed(this, reason);
  }
}

/** Mostly one. Closes come last: a slot that was opened and closed in one turn has to end up closed. */
function* framesOf({ open, reports, close }: FollowerFrame): Generator<FollowerFrame> {
  const most = limits.maxLinkFrameEntries;
  const beforeClose = open.length + reports.length;
  for (let at = 0; at < beforeClose + close.length; at += most) {
    const cut = <Entry>(entries: readonly Entry[], before: number): readonly Entry[] =>
      entries.slice(Math.max(0, at - before), Math.max(0, at + most - before));
    yield {
      open: cut(open, 0),
      reports: cut(reports, open.length),
      close: cut(close, beforeClose),
    };
  }
}

const nothing: Buffer = Buffer.alloc(0);
