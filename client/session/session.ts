/**
 * What a session has written and seen, by partition: every read carries it, and a replica that has not
 * reached it waits or sends the reader on. So a session reads its own writes and never reads backwards,
 * whichever replica answers and after any failover (rule 6.10).
 *
 * A token is the whole of it as a text, for another service to go on with. Invariant: a position is
 * replaced only by one at a greater offset. One in a later epoch at a smaller offset would hide that
 * what lay between was lost; the next read must say so with POSITION_LOST.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  isUuid,
  type PartitionNumber,
  partitionNumber,
  type TopicId,
  topicId,
} from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { invalidRequest } from '../connection/checked-input.ts';

/** Everything below `offset`, the last of it in `leaderEpoch`. */
export interface SessionPosition {
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

/** What is known of one topic. */
interface SessionTopic {
  /** It was there: of another, in a token from elsewhere, the client may not have heard yet. */
  isSeen: boolean;
  readonly partitions: Map<PartitionNumber, SessionPosition>;
}

const tokenVersion = 1;
/** A token longer than this names more partitions than one reader reads; each takes at most so many letters. */
const tokenLengthMax = limits.maxReadPartitions * 128;

export class Session {
  readonly #topics = new Map<TopicId, SessionTopic>();

  /** A session that goes on where the token was taken; a fresh one without. */
  constructor(token?: string) {
    if (token !== undefined) this.merge(token);
  }

  /** How far this session has come, as a text without spaces. */
  token(): string {
    const positions: unknown[] = [];
    for (const [topicId, { partitions }] of this.#topics) {
      for (const [partition, at] of partitions)
        positions.push([`${topicId}/${partition}`, at.offset, at.leaderEpoch]);
    }
    return Buffer.from(JSON.stringify([tokenVersion, positions])).toString('base64url');
  }

  /** Takes in what another session has written and seen. Throws INVALID_REQUEST if it is no token. */
  merge(token: string): void {
    for (const { topicId, partition, position } of readToken(token))
      this.#advance(this.#topicOf(topicId), partition, position);
  }

  /** Takes note of a write that was acknowledged, or of records that were read. */
  advance(topicId: TopicId, partition: PartitionNumber, position: SessionPosition): void {
    const topic = this.#topicOf(topicId);
    topic.isSeen = true;
    this.#advance(topic, partition, position);
  }

  /** What a read of the partition must not be behind of. */
  positionOf(topicId: TopicId, partition: PartitionNumber): SessionPosition | undefined {
    return this.#topics.get(topicId)?.partitions.get(partition);
  }

  /** The highest partition of a topic that this session has written or seen; the first if there is none. */
  lastPartitionOf(topicId: TopicId): number {
    let last = 0;
    for (const partition of this.#topics.get(topicId)?.partitions.keys() ?? [])
      last = Math.max(last, partition);
    return last;
  }

  /** After the loss was told of all behind a place: later reads of the partition start without it. */
  forget(topicId: TopicId, partition: PartitionNumber, keptTo = 0): void {
    const partitions = this.#topics.get(topicId)?.partitions;
    const known = partitions?.get(partition);
    if (known !== undefined && known.offset > keptTo) partitions?.delete(partition);
  }

  /** The topics have changed: what was written to one that is deleted would make tokens longer for ever. */
  forgetDeleted(topics: { has(topicId: TopicId): boolean }): void {
    for (const [topicId, topic] of this.#topics) {
      if (topics.has(topicId)) topic.isSeen = true;
      else if (topic.isSeen) this.#topics.delete(topicId);
    }
  }

  #topicOf(topicId: TopicId): SessionTopic {
    let topic = this.#topics.get(topicId);
    if (topic === undefined) {
      topic = { isSeen: false, partitions: new Map() };
      this.#topics.set(topicId, topic);
    }
    return topic;
  }

  #advance(
    { partitions }: SessionTopic,
    partition: PartitionNumber,
    position: SessionPosition,
  ): void {
    const known = partitions.get(partition);
    const isFurther =
      known === undefined ||
      position.offset > known.offset ||
      (position.offset === known.offset && position.leaderEpoch > known.leaderEpoch);
    if (isFurther) partitions.set(partition, position);
  }
}

/** Refuses what is no session. A token would be met only by the first acknowledgement, which then nobody is told. */
export function checkSession(session: Session | undefined): void {
  if (session === undefined || session instanceof Session) return;
  throw invalidRequest('session: expected a session, which hw.session(token) makes of a token');
}

interface TokenEntry {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly position: SessionPosition;
}

function readToken(token: string): TokenEntry[] {
  let value: unknown;
  try {
    if (token.length > tokenLengthMax) throw new Error('it is too long');
    value = JSON.parse(Buffer.from(token, 'base64url').toString());
  } catch (cause) {
    throw invalidToken(cause);
  }
  if (!Array.isArray(value) || value[0] !== tokenVersion || !Array.isArray(value[1]))
    throw invalidToken();
  return value[1].map((entry: unknown): TokenEntry => {
    if (!Array.isArray(entry) || entry.length !== 3) throw invalidToken();
    const [key, at, epoch] = entry as readonly unknown[];
    const isGood = typeof key === 'string' && isKey(key) && isCount(at) && isCount(epoch);
    if (!isGood) throw invalidToken();
    return {
      topicId: topicId(key.slice(0, 36)),
      partition: partitionNumber(Number(key.slice(37))),
      position: { offset: offset(at), leaderEpoch: leaderEpoch(epoch) },
    };
  });
}

function isKey(key: string): boolean {
  return isUuid(key.slice(0, 36)) && /^\/\d{1,9}$/.test(key.slice(36));
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && typeof value === 'number' && value >= 0;
}

function invalidToken(cause?: unknown): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', 'this is not a session token', { cause });
}
