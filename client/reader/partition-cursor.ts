/**
 * A reader's position in one partition, with the leader epochs needed to detect that the log was
 * truncated beneath it (rule positions-have-epochs).
 */
import type { PartitionBatches, PartitionRead } from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import type { PartitionRange } from '../records/read-record.ts';
import type { Session, SessionPosition } from '../session.ts';
import type { EpochStart } from './core/read-epochs.ts';
import type { Isolation } from './reader-options.ts';

/** A position to start reading from. */
export interface ReadPosition {
  readonly offset: Offset;
  /**
   * A leader epoch that had begun when the position was obtained, and is at least that of the
   * preceding record. It reveals a truncation even if nothing has been read yet.
   */
  readonly epoch: LeaderEpoch | undefined;
  /** Skips the records before the first one with at least this timestamp. */
  readonly sinceMs?: number;
}

export interface ReadRange {
  readonly start: ReadPosition;
  /** The exclusive end offset. Undefined follows the log indefinitely. */
  readonly to: Offset | undefined;
  /** The leader epoch of the log end, if the read is limited by it. */
  readonly toEpoch: LeaderEpoch | undefined;
  /** `to` is before the log end, so its epoch may be older and the pair is not a valid token. */
  readonly isBeforeLogEnd?: boolean;
}

export class PartitionCursor {
  readonly topic: TopicView;
  readonly partition: PartitionNumber;
  /** A random number for choosing among equally good replicas. */
  readonly tieBreaker: number;
  #next: Offset;
  /** The leader epoch of the record before `#next`, if known. */
  #epoch: LeaderEpoch | undefined;
  /** Where this reader entered the most recent leader epoch. */
  #epochStart: EpochStart | undefined;
  #to: Offset | undefined;
  #toEpoch: LeaderEpoch | undefined;
  #isEndAwaited = false;
  /** The epoch of the token in the last fetch request. */
  #tokenEpoch: LeaderEpoch | undefined;
  #isDone = false;
  #visibleEnd: Offset | undefined;
  #highWatermark: Offset | undefined;

  constructor(
    topic: TopicView,
    partition: PartitionNumber,
    start: ReadPosition,
    random: Random,
    epochStart?: EpochStart,
  ) {
    this.topic = topic;
    this.partition = partition;
    this.tieBreaker = random.below(1024);
    this.#next = start.offset;
    this.#epoch = start.epoch;
    this.#epochStart = epochStart;
  }

  /** The offsets that have not been received yet. */
  get remaining(): PartitionRange {
    const { topic, partition } = this;
    return { topicId: topic.topicId, topic: topic.name, partition, from: this.#next, to: this.#to };
  }

  /** The last stable offset in the last response, or its high watermark for an uncommitted read. */
  get visibleEnd(): Offset | undefined {
    return this.#visibleEnd;
  }

  /** Whether the last response ended at the first record of an open transaction. */
  get awaitsTransaction(): boolean {
    return this.#next === this.#visibleEnd && this.#visibleEnd !== this.#highWatermark;
  }

  get isAtEnd(): boolean {
    return this.#to !== undefined && this.#next >= this.#to;
  }

  /** Nothing more will be fetched: the range is complete, or the read failed or was stopped. */
  get isDone(): boolean {
    return this.#isDone;
  }

  markDone(): void {
    this.#isDone = true;
  }

  /** With `isEndAwaited`, a replica serves nothing until it has the whole range. */
  setRange({ start, to, toEpoch }: ReadRange, isEndAwaited: boolean): void {
    this.#next = start.offset;
    this.#epoch = start.epoch;
    this.#to = to;
    this.#toEpoch = toEpoch;
    this.#isEndAwaited = isEndAwaited;
  }

  /**
   * Moves to `position` after OFFSET_OUT_OF_RANGE, but not below the replica's log start offset.
   */
  reset(position: ReadPosition, logStartOffset: number): void {
    const isRetained = position.offset >= logStartOffset;
    this.#next = isRetained ? position.offset : offset(logStartOffset);
    this.#epoch = isRetained ? position.epoch : undefined;
    this.#epochStart = undefined;
  }

  /** Advances past received batches. Throws POSITION_LOST if they do not continue the log. */
  advance(fetched: PartitionBatches, headers: readonly BatchHeader[], isolation: Isolation): void {
    this.#checkEpochs(headers);
    const { highWatermark, lastStableOffset } = fetched;
    this.#visibleEnd = isolation === 'committed' ? lastStableOffset : highWatermark;
    this.#highWatermark = highWatermark;
    if (headers.length > 0) {
      this.#next = fetched.nextOffset;
      this.#epoch = fetched.nextEpoch;
    }
    if (this.isAtEnd) this.#isDone = true;
  }

  /** Builds the request that starts fetching at this position. */
  createRequest(session: Session, tag: number, isolation: Isolation): PartitionRead {
    const token = this.#token(session);
    this.#tokenEpoch = token?.leaderEpoch;
    return {
      topicId: this.topic.topicId,
      topic: '',
      partition: this.partition,
      offset: this.#next,
      offsetEpoch: this.#epoch,
      token,
      endOffset: this.#to,
      endEpoch: this.#to === undefined ? undefined : this.#toEpoch,
      maxBytes: 0,
      tag,
      readUncommitted: isolation === 'uncommitted' || undefined,
    };
  }

  /** Removes what a POSITION_LOST error covers from the session. A later epoch is not affected. */
  forgetLostPosition(session: Session, { details }: HighwaterError): void {
    const { topic, partition } = this;
    // A start position that was lost never reached the cursor, so the error carries its epoch.
    const epoch = this.#epoch ?? Number(details['offsetEpoch'] ?? 0);
    const known = session.positionOf(topic.topicId, partition);
    if (known !== undefined && known.leaderEpoch <= Math.max(epoch, this.#tokenEpoch ?? 0))
      session.forget(topic.topicId, partition, Number(details['divergedAt'] ?? 0));
  }

  /**
   * Epochs never decrease along a log. If one does, the new leader never saw the later epoch, and
   * all its records are lost. The broker cannot detect this from the position, whose epoch may
   * legitimately be later than that of its record.
   */
  #checkEpochs(headers: readonly BatchHeader[]): void {
    for (const { leaderEpoch: epoch, baseOffset } of headers) {
      const current = this.#epochStart;
      if (current === undefined || epoch > current.epoch)
        this.#epochStart = { epoch, from: Math.max(baseOffset, this.#next) };
      else if (epoch < current.epoch)
        throw new HighwaterError(
          'POSITION_LOST',
          `The records of leader epoch ${current.epoch} were lost in a failover.`,
          {
            details: { divergedAt: current.from },
          },
        );
    }
  }

  /**
   * The position that the replica must have: the session's, or the end of a bounded read. Unlike
   * `endEpoch` alone, a token keeps a replica that lacks the end from serving part of the range.
   */
  #token(session: Session): SessionPosition | undefined {
    const seen = session.positionOf(this.topic.topicId, this.partition);
    if (this.#to === undefined) return seen ?? this.#epochStartToken();
    if (this.#toEpoch === undefined || !this.#isEndAwaited) return seen;
    // The end does not cover what the session saw in an earlier epoch, which may have been lost.
    const isStricter =
      seen !== undefined && (seen.offset >= this.#to || seen.leaderEpoch < this.#toEpoch);
    return isStricter ? seen : { offset: this.#to, leaderEpoch: this.#toEpoch };
  }

  /**
   * A token for the first record received in the latest epoch. A token's epoch is exact, so a
   * broker that never saw that epoch reports the divergence even if no older record follows.
   */
  #epochStartToken(): SessionPosition | undefined {
    const start = this.#epochStart;
    return start && { offset: offset(start.from + 1), leaderEpoch: leaderEpoch(start.epoch) };
  }
}
