/** Where a reader stands in one partition, and which broker it asks. */
import type { PartitionBatches, PartitionRead } from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, PartitionNumber } from '../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import type { Session, SessionPosition } from '../session.ts';
import type { FetchConnection } from './fetch-connection.ts';
import type { StartPlace } from './start-offsets.ts';

export interface PartitionCursor {
  readonly topic: TopicView;
  readonly partition: PartitionNumber;
  /** Exclusive end of a bounded read. */
  to: Offset | undefined;
  /** Had begun when that was told to be the end; undefined where nobody said. */
  toEpoch?: LeaderEpoch | undefined;
  /** The end is given as a token too: a replica serves nothing before it has reached it. */
  isEndAwaited?: boolean;
  /** The next offset to be received; behind what is queued. */
  next: Offset;
  /** Epoch of the record before it, where it is known. */
  epoch: LeaderEpoch | undefined;
  /** The epoch of the last batch that was received, and the first offset that was received of it. */
  stretch?: { readonly epoch: number; readonly from: number } | undefined;
  /** Records before the first one of the time that was asked for are passed over. */
  sinceMs?: number | undefined;
  /** Names the last start; answers to earlier ones are passed over. */
  tag?: number;
  /** Of the token that the last start carried. */
  tokenEpoch?: LeaderEpoch | undefined;
  /** Who is asked at present. */
  connection: FetchConnection | undefined;
  /** Something came since the last start there. */
  isHeard: boolean;
  startedMs: number;
  /** Failures in a row. */
  failures: number;
  /** Since when every answer is that the partition is not known: that is bearable only for a while. */
  unknownSinceMs: number | undefined;
  /** What the metadata said of the partition when the last attempt failed, until the next one begins. */
  failedUnder?: string | undefined;
  /** Brokers that failed, and until when they are passed over. */
  readonly avoided: Map<NodeId, number>;
  /** Draws the replica among several. */
  readonly drawn: number;
  /** Where it begins is being asked, or where it goes on because what it stands at is not kept. */
  isMoving: boolean;
  isDone: boolean;
}

/** A replica that has told nothing by then lags behind the session: the leader does not. */
const laggingMs = 1_000;

/** A cursor without an end, for which nobody has been asked yet. */
export function cursorAt(
  { topic, partition }: Pick<PartitionCursor, 'topic' | 'partition'>,
  start: StartPlace,
  nowMs: number,
  drawn: number,
): PartitionCursor {
  return {
    topic,
    partition,
    to: undefined,
    next: start.offset,
    epoch: start.epoch,
    connection: undefined,
    isHeard: false,
    startedMs: nowMs,
    failures: 0,
    unknownSinceMs: undefined,
    avoided: new Map(),
    drawn,
    isMoving: false,
    isDone: false,
  };
}

/** What was asked for is not kept: goes on where the reader's user wants, and the replica can. */
export function restartAt(cursor: PartitionCursor, place: StartPlace, keptFrom: number): void {
  const isKept = place.offset >= keptFrom;
  cursor.next = isKept ? place.offset : offset(keptFrom);
  cursor.epoch = isKept ? place.epoch : undefined;
  cursor.stretch = undefined;
}

/**
 * Epochs rise along a log. Where an older one follows, a replica leads that has never heard of the later one,
 * which is lost as a whole. Its broker cannot tell: a position may name a later epoch than that of its record.
 */
export function checkEpochs(cursor: PartitionCursor, headers: readonly BatchHeader[]): void {
  for (const { leaderEpoch: epoch, baseOffset } of headers) {
    const { stretch } = cursor;
    if (stretch === undefined || epoch > stretch.epoch)
      cursor.stretch = { epoch, from: Math.max(baseOffset, cursor.next) };
    else if (epoch < stretch.epoch)
      throw new HighwaterError('POSITION_LOST', `The records of epoch ${stretch.epoch} are lost.`, {
        facts: { divergedAt: stretch.from },
      });
  }
}

/** What was received is whole: the cursor goes on behind it. */
export function received(cursor: PartitionCursor, part: PartitionBatches, bytes: number): void {
  cursor.isHeard = true;
  cursor.failures = 0;
  cursor.unknownSinceMs = undefined;
  if (bytes > 0) {
    cursor.next = part.nextOffset;
    cursor.epoch = part.nextEpoch;
  }
  if (cursor.to !== undefined && cursor.next >= cursor.to) cursor.isDone = true;
}

/** True if the broker that is asked might have sent something and has not. */
export function isLagging(cursor: PartitionCursor, nowMs: number): boolean {
  const { connection, isDone, isHeard, startedMs } = cursor;
  const mightSend = connection !== undefined && connection.credit > 0;
  return mightSend && !isDone && !isHeard && nowMs - startedMs >= laggingMs;
}

/** The request that begins, or goes on, where the cursor stands. */
export function readOf(cursor: PartitionCursor, session: Session): PartitionRead {
  const { topic, partition, next, epoch, to, tag } = cursor;
  return {
    topicId: topic.topicId,
    topic: '',
    partition,
    offset: next,
    offsetEpoch: epoch,
    token: tokenOf(cursor, session),
    endOffset: to,
    endEpoch: to === undefined ? undefined : cursor.toEpoch,
    maxBytes: 0,
    tag,
  };
}

/**
 * What the session has seen, or the end of a bounded read: a broker of an earlier version, which does not look at the
 * epoch of the end, would wait in vain for one that was cut off.
 */
function tokenOf(cursor: PartitionCursor, session: Session): SessionPosition | undefined {
  const { topic, partition, to, toEpoch, isEndAwaited } = cursor;
  const seen = session.positionOf(topic.topicId, partition);
  if (to === undefined) return seen ?? beginningOf(cursor.stretch);
  if (toEpoch === undefined || isEndAwaited !== true) return seen;
  // The end says nothing of what this session has seen in an earlier epoch, which may be lost.
  const saysMore = seen !== undefined && (seen.offset >= to || seen.leaderEpoch < toEpoch);
  return saysMore ? seen : { offset: to, leaderEpoch: toEpoch };
}

/**
 * The first record that was received of the last epoch. A token names its epoch exactly, as a position does not: a
 * broker that has never heard of it says that the histories part there, also where no older record follows.
 */
function beginningOf(stretch: PartitionCursor['stretch']): SessionPosition | undefined {
  if (stretch === undefined) return undefined;
  return { offset: offset(stretch.from + 1), leaderEpoch: leaderEpoch(stretch.epoch) };
}
