/**
 * The state of one partition for as long as this member owns it: its read position, the records in
 * flight and its committed offset. Each new assignment of the partition gets a new instance.
 */
import {
  type PartitionKey,
  partitionKey,
  partitionNumber,
  type TopicPartition,
} from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { type EpochStart, ReadEpochs } from '../reader/core/read-epochs.ts';
import { PartitionCursor, type ReadPosition } from '../reader/partition-cursor.ts';
import { decodeFinished, encodeFinished } from './core/finished-records.ts';
import { type HandledUpTo, OffsetTracker } from './core/offset-tracker.ts';

/** What the group's earlier commits say about a partition. */
interface CommitHistory {
  readonly initialPartitionCount: number;
  readonly committed: Offset | undefined;
  readonly epochStart: EpochStart | undefined;
  /** The records handled beyond `committed`, encoded. */
  readonly finished: string;
}

export class OwnedPartition {
  readonly key: PartitionKey;
  readonly topic: TopicView;
  readonly partition: number;
  /** The generation in which the partition was assigned. */
  readonly generation: number;
  /** The topic's partition count when the group began reading it. */
  readonly initialPartitionCount: number;
  #cursor: PartitionCursor | undefined;
  #epochs: ReadEpochs;
  #tracker = new OffsetTracker();
  /** Replaced trackers that still have records in flight. */
  readonly #oldTrackers = new Set<OffsetTracker>();
  #next: ReadPosition;
  #from: Offset;
  /** The furthest position reached before a rewind. Records below it can still be committed. */
  #maxDelivered: Offset;
  /** A rewind never goes below this, because those records were deleted or skipped. */
  #skippedTo: Offset;
  #committed: Offset | undefined;
  /** Unlike `#committed`, a seek does not clear it. */
  #hasCommit: boolean;
  /** The finished records that were committed with `#committed`, encoded. */
  #committedFinished: string;
  /** Records to skip, because an earlier owner or run handled them. A seek clears them. */
  readonly #finishedEarlier: Map<number, number>;
  #lastVisibleEnd: Offset | undefined;
  #seekId = Symbol('seek');
  #hasMoved = false;
  #isPaused = false;
  #resumedMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;
  #isReassigned = false;
  #isReleased = false;
  /** Delivery time of the last record that was reported as slow. */
  #reportedSlowMs: number | undefined;
  readonly #idleWaiters: (() => void)[] = [];

  constructor(
    topic: TopicView,
    partition: number,
    generation: number,
    start: ReadPosition,
    history?: CommitHistory,
  ) {
    this.key = partitionKey(topic.topicId, partition);
    this.topic = topic;
    this.partition = partition;
    this.generation = generation;
    this.initialPartitionCount = history?.initialPartitionCount ?? topic.partitions.length;
    this.#committed = history?.committed;
    this.#hasCommit = this.#committed !== undefined;
    this.#committedFinished = history?.finished ?? '';
    this.#finishedEarlier = new Map(decodeFinished(this.#committedFinished));
    this.#epochs = new ReadEpochs(history?.epochStart);
    this.#next = start;
    this.#from = start.offset;
    this.#maxDelivered = start.offset;
    this.#skippedTo = start.offset;
  }

  get topicPartition(): TopicPartition {
    return { topic: this.topic.name, partition: this.partition };
  }

  /** Undefined while the partition is not being fetched: paused, failed or closed. */
  get cursor(): PartitionCursor | undefined {
    return this.#cursor;
  }

  /** Lets the next cursor, and the next owner, detect the loss of a whole leader epoch. */
  get epochs(): ReadEpochs {
    return this.#epochs;
  }

  /** Replaced on every seek or rewind, which cancels the deliveries made under the old one. */
  get tracker(): OffsetTracker {
    return this.#tracker;
  }

  /** The position of the next record to deliver. */
  get next(): ReadPosition {
    return this.#next;
  }

  /** Where this ownership, or the last seek, started. Earlier records cannot be committed. */
  get from(): Offset {
    return this.#from;
  }

  /** Whether the group has never committed an offset here. */
  get isNewToGroup(): boolean {
    return !this.#hasCommit;
  }

  /** The last known committed offset. A seek clears it, so that lower offsets can be committed. */
  get committed(): Offset | undefined {
    return this.#committed;
  }

  /** Changes with every seek, to tell earlier records and commits from later ones. */
  get seekId(): symbol {
    return this.#seekId;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The partition is being revoked or was lost, so nothing more is delivered. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The ownership has ended, so the next owner may already have fetched the committed offset. */
  get isReleased(): boolean {
    return this.#isReleased;
  }

  /** Assigned to this member again later, so the group's offset may have changed in between. */
  get isReassigned(): boolean {
    return this.#isReassigned;
  }

  /** Offsets from the oldest unhandled record to the readable end as of the last fetch. */
  get lag(): number | undefined {
    const end = this.#cursor?.visibleEnd ?? this.#lastVisibleEnd;
    if (end === undefined) return undefined;
    return Math.max(0, end - Math.max(this.#tracker.handled?.offset ?? 0, this.#skippedTo));
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(nowMs: number): void {
    this.#isPaused = false;
    this.#resumedMs = nowMs;
  }

  close(): void {
    this.#isClosed = true;
  }

  markReleased(): void {
    this.#isReleased = true;
  }

  markReassigned(): void {
    this.#isReassigned = true;
  }

  /** Records the delivery of a record, or of a batch that ends at `lastOffset`. */
  deliver(lastOffset: Offset, epoch: LeaderEpoch, nowMs: number): void {
    this.#next = { offset: (lastOffset + 1) as Offset, epoch };
    this.#tracker.begin(lastOffset, epoch, nowMs);
  }

  /** True if an earlier owner or run has handled this record. */
  wasFinished(offset: Offset, epoch: LeaderEpoch): boolean {
    return this.#finishedEarlier.size > 0 && this.#finishedEarlier.get(offset) === epoch;
  }

  /** Encodes the handled records that a commit of `offset` does not cover. */
  finishedFrom(offset: Offset): string {
    const finished = [...this.#finishedEarlier, ...this.#tracker.finishedAhead()];
    return encodeFinished(new Map(finished.filter(([at]) => at >= offset)));
  }

  /** True if the commit would add nothing to the last acknowledged one. */
  hasCommitted(offset: Offset, finished: string): boolean {
    if (offset === this.#committed) return finished === this.#committedFinished;
    return this.#committed !== undefined && offset < this.#committed;
  }

  /** Records an acknowledged commit, unless there was a seek after it was requested. */
  recordCommit(seekId: symbol, offset: Offset, finished: string): void {
    if (seekId !== this.#seekId || this.hasCommitted(offset, finished)) return;
    this.#committed = offset;
    this.#hasCommit = true;
    this.#committedFinished = finished;
    for (const at of this.#finishedEarlier.keys())
      if (at < offset) this.#finishedEarlier.delete(at);
  }

  /**
   * Returns the oldest record's age since delivery or resume, once, if it reaches the threshold.
   */
  pollSlowHandler(nowMs: number, thresholdMs: number): number | undefined {
    const beganMs = this.#tracker.oldestBeganMs;
    if (beganMs === undefined || beganMs === this.#reportedSlowMs) return undefined;
    const elapsedMs = nowMs - Math.max(beganMs, this.#resumedMs);
    if (elapsedMs < thresholdMs) return undefined;
    this.#reportedSlowMs = beganMs;
    return elapsedMs;
  }

  /** True if the records up to `end` were delivered since the last seek, even if rewound since. */
  wasDelivered(end: Offset): boolean {
    return end >= this.#from && end <= Math.max(this.#next.offset, this.#maxDelivered);
  }

  /** True for a delivery from before the last seek, unless the seek went exactly to its `end`. */
  isBeforeSeek(seekId: symbol | undefined, end: Offset): boolean {
    return this.#hasMoved && seekId !== this.#seekId && end !== this.#from;
  }

  /** Creates a cursor at the next record to deliver. */
  openCursor(random: Random): PartitionCursor {
    const epochStart = this.#epochs.below(this.#next.offset);
    this.#cursor = new PartitionCursor(
      this.topic,
      partitionNumber(this.partition),
      this.#next,
      random,
      epochStart,
    );
    return this.#cursor;
  }

  /** Detaches and returns the current cursor. */
  closeCursor(): PartitionCursor | undefined {
    const { cursor } = this;
    this.#lastVisibleEnd = cursor?.visibleEnd ?? this.#lastVisibleEnd;
    this.#cursor = undefined;
    return cursor;
  }

  /**
   * Seeks, keeping uncommitted progress below `offset` for the next commit. The target itself is
   * not committed: it may be out of range, and records below it may never have been handled.
   */
  seek(offset: Offset): void {
    const { handled } = this.#tracker;
    const isUncommitted = handled !== undefined && handled.offset > (this.#committed ?? -1);
    this.moveTo({ offset, epoch: undefined });
    if (isUncommitted && handled.offset <= offset)
      this.#tracker = OffsetTracker.startingAfter(handled);
  }

  /** Restarts at another position, forgetting in-flight records and commit progress. */
  moveTo(start: ReadPosition): void {
    this.#committed = undefined;
    this.#finishedEarlier.clear();
    this.#epochs = new ReadEpochs();
    this.#seekId = Symbol('seek');
    this.#hasMoved = true;
    this.#from = start.offset;
    this.#maxDelivered = start.offset;
    this.#skippedTo = start.offset;
    this.#restartAt(start, new OffsetTracker());
  }

  /** Skips deleted records, while still tracking the ones delivered before them. */
  skipTo(start: ReadPosition): void {
    this.#next = start;
    this.#skippedTo = start.offset;
  }

  /**
   * Rewinds to redeliver unhandled records, but not below the committed offset: the user may have
   * committed part of a batch.
   */
  rewindTo(start: ReadPosition): void {
    for (const [at, epoch] of this.#tracker.finishedAhead()) this.#finishedEarlier.set(at, epoch);
    if (this.#next.offset > this.#maxDelivered) this.#maxDelivered = this.#next.offset;
    const { committed = start.offset } = this;
    const floor = committed > this.#skippedTo ? committed : this.#skippedTo;
    const position = floor > start.offset ? { offset: floor, epoch: undefined } : start;
    // Keep an epoch, or brokers could not detect a truncation below this position.
    const epoch = position.epoch ?? this.#next.epoch;
    this.#restartAt({ ...position, epoch }, OffsetTracker.startingAfter(this.#tracker.handled));
  }

  /** Moves forward to a position that the user has committed, so that it is not redelivered. */
  continueAfter(upTo: HandledUpTo): void {
    const start = { offset: upTo.offset, epoch: upTo.leaderEpoch };
    this.#restartAt(start, OffsetTracker.startingAfter(upTo));
  }

  /** Marks a record as handled, in the tracker that it was delivered under. */
  finish(tracker: OffsetTracker, offset: Offset): void {
    tracker.finish(offset);
    if (tracker.inFlight === 0) this.#onDone(tracker);
  }

  /** Marks a record as unhandled, in the tracker that it was delivered under. */
  abandon(tracker: OffsetTracker, offset: Offset): void {
    tracker.abandon(offset);
    if (tracker.inFlight === 0) this.#onDone(tracker);
  }

  /** Resolves once no record is in flight, including those from before a seek. */
  idle(): Promise<void> {
    if (this.#isIdle) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  get #isIdle(): boolean {
    return this.#tracker.inFlight === 0 && this.#oldTrackers.size === 0;
  }

  #restartAt(start: ReadPosition, tracker: OffsetTracker): void {
    this.#next = start;
    if (this.#tracker.inFlight > 0) this.#oldTrackers.add(this.#tracker);
    this.#tracker = tracker;
  }

  #onDone(tracker: OffsetTracker): void {
    this.#oldTrackers.delete(tracker);
    if (this.#idleWaiters.length === 0 || !this.#isIdle) return;
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }
}
