/** One partition that this member holds: where it is read, what was handled, what is committed. */
import { partitionNumber } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { partitionKey } from '../metadata/cluster-view.ts';
import { cursorAt, type PartitionCursor } from '../reader/partition-cursor.ts';
import type { StartPlace } from '../reader/start-offsets.ts';
import type { TopicPartition } from './consumer-options.ts';
import { type HandledUpTo, OffsetTracker } from './core/offset-tracker.ts';
import { ReadEpochs } from './core/read-epochs.ts';

export class OwnedPartition {
  readonly key: string;
  readonly topic: TopicView;
  readonly partition: number;
  /** The generation in which it was given. */
  readonly given: number;
  /** How many the topic had when the group began to read it. */
  partitionsThen: number;
  /** Undefined while it is not read: paused, or given up by the reads. */
  cursor: PartitionCursor | undefined;
  /** By them the next cursor, and the next member, notices that an epoch was lost as a whole. */
  epochs = new ReadEpochs();
  tracker = new OffsetTracker();
  /** Of before the last moves, with records that are still being handled. */
  readonly #before = new Set<OffsetTracker>();
  /** The next record to hand out. */
  next: StartPlace;
  /** The first record of this holding, or since the last seek: earlier records are not committed. */
  from: Offset;
  /** Where `next` stood when it went back last: what lies below was handed out all the same. */
  #reachedBefore: Offset;
  /** What lies below is not kept any more, or was passed over. */
  #skippedTo: Offset;
  /** What the coordinator has, as far as this member knows. */
  committed: Offset | undefined;
  /** Another one after each seek: a commit of an earlier course says nothing of what this one has committed. */
  course = Symbol('course');
  #hasMoved = false;
  isPaused = false;
  /** When it went on after a pause: what had waited until then is not slow. */
  resumedMs = Number.NEGATIVE_INFINITY;
  /** Nothing more is handed out: it is on its way to another member, or lost. */
  isClosed = false;
  /** This member was given it again later: others may have committed meanwhile, or somebody has reset the group. */
  isGivenAnew = false;
  /** When the record was handed out whose handler was reported as slow last. */
  reportedMs: number | undefined;
  readonly #idle: (() => void)[] = [];

  constructor(topic: TopicView, partition: number, given: number, start: StartPlace) {
    this.key = partitionKey(topic.topicId, partition);
    this.topic = topic;
    this.partition = partition;
    this.given = given;
    this.partitionsThen = topic.partitions.length;
    this.next = start;
    this.from = start.offset;
    this.#reachedBefore = start.offset;
    this.#skippedTo = start.offset;
  }

  get place(): TopicPartition {
    return { topic: this.topic.name, partition: this.partition };
  }

  /** True of an end within what was handed out in this course, also if that is to be handed out again. */
  hasReached(end: Offset): boolean {
    return end >= this.from && end <= Math.max(this.next.offset, this.#reachedBefore);
  }

  /** True of what was handed out before a seek, unless that went right behind it: it tells nothing of this course. */
  isBeforeSeek(course: symbol | undefined, end: Offset): boolean {
    return this.#hasMoved && course !== this.course && end !== this.from;
  }

  /** A cursor that begins at the next record to hand out. */
  openCursor(nowMs: number, drawn: number): PartitionCursor {
    const place = { topic: this.topic, partition: partitionNumber(this.partition) };
    this.cursor = cursorAt(place, this.next, nowMs, drawn);
    this.cursor.stretch = this.epochs.below(this.next.offset);
    return this.cursor;
  }

  /** It is not read any more; returns the cursor that did. */
  closeCursor(): PartitionCursor | undefined {
    const { cursor } = this;
    this.cursor = undefined;
    return cursor;
  }

  /**
   * The next commit still covers what was handled below the place. It does not name the place itself: a broker may
   * refuse that, and records below it may have waited for a handler.
   */
  seek(offset: Offset): void {
    const { handled } = this.tracker;
    const isOwed = handled !== undefined && handled.offset > (this.committed ?? -1);
    this.moveTo({ offset, epoch: undefined });
    if (isOwed && handled.offset <= offset) this.tracker = OffsetTracker.behind(handled);
  }

  /** Goes on elsewhere: what is under way is forgotten, and commits begin anew. */
  moveTo(start: StartPlace): void {
    this.committed = undefined;
    this.epochs = new ReadEpochs();
    this.course = Symbol('course');
    this.#hasMoved = true;
    this.from = start.offset;
    this.#reachedBefore = start.offset;
    this.#skippedTo = start.offset;
    this.#goOnAt(start, new OffsetTracker());
  }

  /** Goes on behind records that are lost; what was handed out before them is still being handled. */
  skipTo(start: StartPlace): void {
    this.next = start;
    this.#skippedTo = start.offset;
  }

  /**
   * Hands out again from here on, since nobody handled it. What is handled before it stays handled, and what the
   * user has committed of it, as some records of a batch.
   */
  goBackTo(start: StartPlace): void {
    if (this.next.offset > this.#reachedBefore) this.#reachedBefore = this.next.offset;
    const { committed = start.offset } = this;
    const least = committed > this.#skippedTo ? committed : this.#skippedTo;
    const place = least > start.offset ? { offset: least, epoch: undefined } : start;
    // Without an epoch no broker could tell that what was handled before the place is cut off.
    const epoch = place.epoch ?? this.next.epoch;
    this.#goOnAt({ ...place, epoch }, OffsetTracker.behind(this.tracker.handled));
  }

  /** Goes on behind what the user says is handled: none of it is handed out again. */
  goOnBehind(upTo: HandledUpTo): void {
    const start = { offset: upTo.offset, epoch: upTo.leaderEpoch };
    this.#goOnAt(start, OffsetTracker.behind(upTo));
  }

  /** A record of this holding is handled. */
  finish(tracker: OffsetTracker, offset: Offset): void {
    tracker.finish(offset);
    if (tracker.inFlight === 0) this.#onDone(tracker);
  }

  /** A record of this holding will not be handled here. */
  abandon(tracker: OffsetTracker, offset: Offset): void {
    tracker.abandon(offset);
    if (tracker.inFlight === 0) this.#onDone(tracker);
  }

  /** Resolves once no record of it is being handled, of before a seek neither. */
  idle(): Promise<void> {
    if (this.#isIdle) return Promise.resolve();
    return new Promise((resolve) => this.#idle.push(resolve));
  }

  get #isIdle(): boolean {
    return this.tracker.inFlight === 0 && this.#before.size === 0;
  }

  #goOnAt(start: StartPlace, tracker: OffsetTracker): void {
    this.next = start;
    if (this.tracker.inFlight > 0) this.#before.add(this.tracker);
    this.tracker = tracker;
  }

  #onDone(tracker: OffsetTracker): void {
    this.#before.delete(tracker);
    if (this.#idle.length === 0 || !this.#isIdle) return;
    for (const resolve of this.#idle.splice(0)) resolve();
  }
}
