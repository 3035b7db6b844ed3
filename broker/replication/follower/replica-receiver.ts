/**
 * The follower side of replication from one leader broker, and the counterpart of Kafka's replica
 * fetcher. A single stream carries every partition that this broker follows there.
 *
 * Open requests and reports from one event-loop tick share a frame, and only a partition's latest
 * report is sent. A report with an unchanged stored end cannot commit anything, so it waits briefly
 * for one that can: every frame wakes up two processes.
 *
 * Stream credit is returned only while the logs keep up with writing, so a slow disk slows the
 * leader down instead of filling memory.
 */
import {
  FollowerFrame,
  LeaderFrame,
  type OpenReplica,
  type ReplicaReport,
} from '../../../proto/generated/highwater/peer/v1/replication.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { joinChunks } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { LinkStream, LinkStreamHandlers } from '../../../proto/runtime/link.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { oncePerTick, outputStages } from '../../../proto/runtime/tick.ts';
import { decodeProducers } from '../../storage/log-metadata.ts';
import {
  type OpenResponse,
  type OpenStream,
  openRejections,
  type Report,
} from '../core/effects.ts';
import type { Replica } from '../replica.ts';

export interface ReplicaReceiverOptions {
  readonly leader: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  openLink(handlers: LinkStreamHandlers): LinkStream;
  /** Called when the leader responds to an open request with anything but a rejection. */
  onOpenAccepted(): void;
  onClosed(): void;
}

interface ReceiverSlot {
  readonly number: number;
  readonly replica: Replica;
  /** Created on first use, since most partitions never see their log start offset change. */
  start: LogStartFollower | undefined;
  stream: number;
  /** The stored end last reported on this stream, or `none` before the first report. */
  reportedStoredEnd: Offset | undefined | 'none';
}

/** The longest delay for a report whose stored end has not changed. */
const maxReportDelayMs = 10;

export class ReplicaReceiver {
  readonly #options: ReplicaReceiverOptions;
  readonly #link: LinkStream;
  readonly #slots = new Map<number, ReceiverSlot>();
  readonly #byReplica = new Map<Replica, ReceiverSlot>();
  #nextSlot = 1;
  #opens: OpenReplica[] = [];
  #reports = new Map<number, ReplicaReport>();
  #closes: number[] = [];
  /** Runs after the tick's writes, which usually make a report due before it needs a timer. */
  readonly #checkSoon: () => void;
  #isDue = false;
  #hasDelayTimer = false;
  #isClosed = false;

  constructor(options: ReplicaReceiverOptions) {
    this.#options = options;
    this.#checkSoon = oncePerTick(outputStages(options.clock), () =>
      this.#isDue ? this.#flush() : this.#scheduleDelayed(),
    );
    this.#link = options.openLink({
      onFrame: (header, payload) => this.#onFrame(header, payload),
      onClose: () => this.#onClose(),
    });
  }

  /** Opens a partition's stream, replacing any earlier one of the same replica. */
  open(replica: Replica, effect: OpenStream): void {
    let slot = this.#byReplica.get(replica);
    if (slot === undefined) {
      const number = this.#nextSlot++;
      slot = { number, replica, start: undefined, stream: 0, reportedStoredEnd: 'none' };
      this.#slots.set(slot.number, slot);
      this.#byReplica.set(replica, slot);
    }
    slot.stream = effect.stream;
    slot.reportedStoredEnd = 'none';
    this.#reports.delete(slot.number);
    this.#opens.push({
      slot: slot.number,
      topicId: replica.topicId,
      partition: replica.partition,
      leaderEpoch: effect.leaderEpoch,
      partitionEpoch: effect.partitionEpoch,
      brokerEpoch: effect.brokerEpoch,
      lastEpoch: effect.lastEpoch,
      logEnd: effect.logEndOffset,
      stream: effect.stream,
    });
    this.#schedule();
  }

  report(replica: Replica, effect: Report): void {
    const slot = this.#byReplica.get(replica);
    if (slot === undefined || slot.stream !== effect.stream) return;
    const { stream, leaderEpoch, logEndOffset, storedEnd, logStartOffset } = effect;
    const { number } = slot;
    const isUnread = !replica.reader.hasReaders;
    this.#reports.set(number, {
      slot: number,
      stream,
      leaderEpoch,
      logEnd: logEndOffset,
      storedEnd,
      logStart: logStartOffset,
      isUnread,
    });
    if (slot.reportedStoredEnd === storedEnd) return this.#checkSoon();
    slot.reportedStoredEnd = storedEnd;
    this.#schedule();
  }

  /** Closes the slot of a replica that no longer follows this leader. */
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
    this.#onClose();
  }

  #schedule(): void {
    this.#isDue = true;
    this.#checkSoon();
  }

  #scheduleDelayed(): void {
    if (this.#hasDelayTimer) return;
    this.#hasDelayTimer = true;
    this.#options.clock.after(maxReportDelayMs, () => {
      this.#hasDelayTimer = false;
      if (this.#reports.size > 0) this.#schedule();
    });
  }

  #flush(): void {
    this.#isDue = false;
    if (this.#isClosed) return;
    const all = { open: this.#opens, reports: [...this.#reports.values()], close: this.#closes };
    this.#opens = [];
    this.#reports = new Map();
    this.#closes = [];
    for (const frame of splitFrames(all)) this.#link.send(joinChunks(FollowerFrame.encode(frame)));
  }

  #onFrame(header: Buffer, payload: Buffer): void {
    let frame: LeaderFrame;
    try {
      frame = LeaderFrame.decode(header);
    } catch (caught) {
      this.#abort(HighwaterError.from(caught).message);
      return;
    }
    for (const wire of frame.opened) {
      const slot = this.#slots.get(wire.slot);
      const response = decodeOpenResponse(wire);
      if (slot?.stream !== wire.stream || response === undefined) continue;
      const { stream, leaderEpoch } = wire;
      // A started stream can be rejected too, once the leader has deleted its next records.
      if (response.kind === 'rejected') {
        slot.replica.step({ kind: 'stream-closed', stream });
        continue;
      }
      this.#options.onOpenAccepted();
      if (wire.result?.kind === 'start') seedProducers(slot.replica, wire.result.value.producers);
      slot.replica.step({ kind: 'open-responded', stream, leaderEpoch, response });
      if (response.kind !== 'start') continue;
      // Delete before appending: on a full disk, the first append stops the replica.
      const { role } = slot.replica.state;
      if (role.kind === 'follower' && role.phase === 'started')
        this.#followLogStart(slot, response.logStartOffset);
    }
    const backlogged = this.#appendBatches(frame, payload);
    for (const update of frame.watermarks) {
      const slot = this.#slots.get(update.slot);
      if (slot?.stream !== update.stream) continue;
      const { stream, leaderEpoch, highWatermark } = update;
      const baseOffset = slot.replica.log.logEndOffset;
      slot.replica.appendReplicated({
        stream,
        leaderEpoch,
        baseOffset,
        bytes: noBytes,
        highWatermark,
      });
      // This must follow the high watermark update above, against which it is checked.
      this.#followLogStart(slot, update.logStart);
    }
    this.#returnCredit(payload.length, backlogged);
  }

  #followLogStart(slot: ReceiverSlot, logStartOffset: Offset): void {
    // Compare with the core's start offset: it is the one reported, and may trail the log's.
    if (logStartOffset <= slot.replica.state.log.logStartOffset) return;
    slot.start ??= new LogStartFollower(slot.replica, this.#options);
    slot.start.advanceTo(logStartOffset, slot.stream);
  }

  /** Appends each slot's part of the payload. Returns the replicas whose logs are backlogged. */
  #appendBatches(frame: LeaderFrame, payload: Buffer): Replica[] {
    const backlogged: Replica[] = [];
    let at = 0;
    for (const entry of frame.batches) {
      const bytes = payload.subarray(at, at + entry.bytes);
      at += entry.bytes;
      const slot = this.#slots.get(entry.slot);
      if (slot?.stream !== entry.stream) continue;
      const { stream, leaderEpoch, baseOffset, highWatermark } = entry;
      if (slot.replica.log.capacity.checkAppend(bytes.length, 'markers') === 'OVERLOADED') {
        // The log is backlogged or is replaying its producers, and a rejected append would fail it.
        // Drop the batches and reopen the stream instead.
        slot.replica.step({ kind: 'stream-closed', stream });
        backlogged.push(slot.replica);
        continue;
      }
      const isValid =
        bytes.length === entry.bytes &&
        slot.replica.appendReplicated({
          stream,
          leaderEpoch,
          baseOffset,
          bytes,
          highWatermark,
        });
      if (!isValid) {
        this.#abort(
          `batches for ${slot.replica.topicId}/${slot.replica.partition} at offset ${baseOffset} are corrupt or out of sequence`,
        );
        return backlogged;
      }
      if (slot.replica.log.capacity.isBacklogged) backlogged.push(slot.replica);
    }
    return backlogged;
  }

  #returnCredit(bytes: number, backlogged: readonly Replica[]): void {
    if (bytes === 0) return;
    if (backlogged.length === 0) {
      this.#link.consumed(bytes);
      return;
    }
    void Promise.all(backlogged.map((replica) => replica.log.capacity.drained())).then(() =>
      this.#link.consumed(bytes),
    );
  }

  /** Closes a stream that delivered invalid data. The replicas then reconnect (rule malformed-peer-data). */
  #abort(message: string): void {
    this.#options.logger.error(
      'leader-frame-rejected',
      'Received invalid data from a leader; reopening the replication stream.',
      { leader: this.#options.leader, message },
    );
    this.close();
  }

  #onClose(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const slot of this.#slots.values())
      slot.replica.step({ kind: 'stream-closed', stream: slot.stream });
    this.#options.onClosed();
  }
}

const deleteRetryMs = 1_000;

interface LeaderLogStart {
  readonly start: Offset;
  readonly stream: number;
}

/**
 * Applies the leader's record deletions to one replica, one at a time and skipping to the latest.
 * Each deletion takes several flushes, so repeating them all would leave a slow disk ever further
 * behind.
 */
class LogStartFollower {
  readonly #replica: Replica;
  readonly #options: ReplicaReceiverOptions;
  #next: LeaderLogStart | undefined;
  #isDeleting = false;

  constructor(replica: Replica, options: ReplicaReceiverOptions) {
    this.#replica = replica;
    this.#options = options;
  }

  advanceTo(start: Offset, stream: number): void {
    if (start > this.#replica.highWatermark) return;
    this.#next = { start, stream };
    if (!this.#isDeleting) void this.#delete();
  }

  /** Retries failures: the leader sends each offset once, and requires it for joining the ISR. */
  async #delete(): Promise<void> {
    const { clock, logger } = this.#options;
    this.#isDeleting = true;
    let isWarned = false;
    for (let next = this.#take(); next !== undefined; next = this.#take()) {
      try {
        await this.#replica.retention.deleteRecords(next.start);
      } catch (error) {
        const text = 'Could not apply a record deletion from the leader; retrying.';
        if (!isWarned) logger.warn('delete-failed', text, { error });
        isWarned = true;
        this.#next ??= next;
        await sleep(clock, deleteRetryMs);
      }
    }
    this.#isDeleting = false;
  }

  /** Drops an offset from an earlier stream: a truncation may have put new records below it. */
  #take(): LeaderLogStart | undefined {
    const next = this.#next;
    this.#next = undefined;
    const { role } = this.#replica.state;
    return role.kind === 'follower' && role.stream === next?.stream ? next : undefined;
  }
}

function seedProducers({ log }: Replica, encoded: Uint8Array | undefined): void {
  // Copied, because the snapshot would otherwise retain the whole frame.
  const snapshot = encoded && decodeProducers(Buffer.from(encoded));
  if (snapshot !== undefined) log.producers.seed(snapshot);
}

/** Returns undefined for a response that this version does not understand. */
function decodeOpenResponse({
  result: response,
}: LeaderFrame['opened'][number]): OpenResponse | undefined {
  switch (response?.kind) {
    case 'start': {
      const { from, epochStart, highWatermark, logStart } = response.value;
      return { kind: 'start', from, epochStart, highWatermark, logStartOffset: logStart };
    }
    case 'diverging':
      return { kind: 'diverged', epoch: response.value.epoch, endOffset: response.value.endOffset };
    case 'reset':
      return { kind: 'reset', logStartOffset: response.value.logStart };
    case 'refused': {
      const code = openRejections.find((known) => known === response.value);
      return code === undefined ? undefined : { kind: 'rejected', code };
    }
    case undefined:
      return undefined;
  }
}

/**
 * Splits at the entry limit. Closes go last, so a slot opened and closed in one tick ends closed.
 */
function splitFrames(all: FollowerFrame): FollowerFrame[] {
  const { open, reports, close } = all;
  const maxEntries = limits.maxLinkFrameEntries;
  const beforeClose = open.length + reports.length;
  const count = beforeClose + close.length;
  if (count > 0 && count <= maxEntries) return [all];
  const frames: FollowerFrame[] = [];
  for (let at = 0; at < count; at += maxEntries) {
    const slice = <Entry>(entries: readonly Entry[], before: number): readonly Entry[] =>
      entries.slice(Math.max(0, at - before), Math.max(0, at + maxEntries - before));
    frames.push({
      open: slice(open, 0),
      reports: slice(reports, open.length),
      close: slice(close, beforeClose),
    });
  }
  return frames;
}

const noBytes: Buffer = Buffer.alloc(0);
