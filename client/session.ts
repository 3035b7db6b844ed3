/**
 * Session consistency (rule follower-reads). Every fetch carries the session's position, and a replica that
 * has not reached it waits or redirects the reader.
 *
 * Invariant: a position never moves to a lower offset. Accepting a lower offset from a later epoch
 * would hide the loss of the records in between, which the next read must report as POSITION_LOST.
 */
import { HighwaterError } from '../proto/model/errors.ts';
import {
  isUuid,
  type PartitionNumber,
  partitionNumber,
  type TopicId,
  topicId,
} from '../proto/model/ids.ts';
import { limits } from '../proto/model/limits/limits.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../proto/model/offset.ts';
import { invalidRequest } from './validation.ts';

/** An exclusive end offset, with the leader epoch of the record before it. */
export interface SessionPosition {
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

interface SessionTopic {
  /**
   * Whether this client has seen the topic exist. A merged token may name a topic that is not in
   * the metadata yet, and that must not be treated as deleted.
   */
  isSeen: boolean;
  readonly partitions: Map<PartitionNumber, SessionPosition>;
}

const tokenVersion = 1;
/** Allows 128 characters for each partition that one reader can read. */
const maxTokenLength = limits.maxReadPartitions * 128;

/**
 * Tracks the furthest position written or read in each partition. Readers that use a session see
 * its writes and never see an older state of the log, on any replica and across failovers. Pass a
 * {@link token} to extend that guarantee to another process.
 */
export class Session {
  readonly #topics = new Map<TopicId, SessionTopic>();

  /** Creates an empty session, or one that continues from `token`. */
  constructor(token?: string) {
    if (token !== undefined) this.merge(token);
  }

  /** Serializes the session's positions as a URL-safe string. */
  token(): string {
    const positions: unknown[] = [];
    for (const [topicId, { partitions }] of this.#topics) {
      for (const [partition, at] of partitions)
        positions.push([`${topicId}/${partition}`, at.offset, at.leaderEpoch]);
    }
    return Buffer.from(JSON.stringify([tokenVersion, positions])).toString('base64url');
  }

  /**
   * Advances this session to include everything in another session's token.
   * @throws `INVALID_REQUEST` if the token is malformed.
   */
  merge(token: string): void {
    for (const { topicId, partition, position } of parseToken(token))
      this.#advance(this.#getOrAddTopic(topicId), partition, position);
  }

  /**
   * Records an acknowledged write or a read.
   * @internal
   */
  advance(topicId: TopicId, partition: PartitionNumber, position: SessionPosition): void {
    const topic = this.#getOrAddTopic(topicId);
    topic.isSeen = true;
    this.#advance(topic, partition, position);
  }

  /**
   * The position that a replica must reach before serving this session.
   * @internal
   */
  positionOf(topicId: TopicId, partition: PartitionNumber): SessionPosition | undefined {
    return this.#topics.get(topicId)?.partitions.get(partition);
  }

  /**
   * The highest partition of the topic that has a position, or 0.
   * @internal
   */
  lastPartitionOf(topicId: TopicId): number {
    let last = 0;
    for (const partition of this.#topics.get(topicId)?.partitions.keys() ?? [])
      last = Math.max(last, partition);
    return last;
  }

  /**
   * Drops a position beyond `divergedAt`, after its loss was reported to the user.
   * @internal
   */
  forget(topicId: TopicId, partition: PartitionNumber, divergedAt = 0): void {
    const partitions = this.#topics.get(topicId)?.partitions;
    const known = partitions?.get(partition);
    if (known !== undefined && known.offset > divergedAt) partitions?.delete(partition);
  }

  /**
   * Drops deleted topics, so that tokens do not grow forever.
   * @internal
   */
  forgetDeleted(topics: { has(topicId: TopicId): boolean }): void {
    for (const [topicId, topic] of this.#topics) {
      if (topics.has(topicId)) topic.isSeen = true;
      else if (topic.isSeen) this.#topics.delete(topicId);
    }
  }

  #getOrAddTopic(topicId: TopicId): SessionTopic {
    return this.#topics.getOrInsertComputed(topicId, () => ({
      isSeen: false,
      partitions: new Map(),
    }));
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

/**
 * Catches a token passed in place of a session. It would otherwise throw while the first
 * acknowledgement is processed, and that send would never settle.
 */
export function validateSession(session: Session | undefined): void {
  if (session === undefined || session instanceof Session) return;
  throw invalidRequest('session: expected a Session; to use a token, pass client.session(token)');
}

interface TokenEntry {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly position: SessionPosition;
}

function parseToken(token: string): TokenEntry[] {
  let value: unknown;
  try {
    if (token.length > maxTokenLength)
      throw new Error(`the session token exceeds ${maxTokenLength} characters`);
    value = JSON.parse(Buffer.from(token, 'base64url').toString());
  } catch (cause) {
    throw invalidToken(cause);
  }
  if (!Array.isArray(value) || value[0] !== tokenVersion || !Array.isArray(value[1]))
    throw invalidToken();
  return value[1].map((entry: unknown): TokenEntry => {
    if (!Array.isArray(entry) || entry.length !== 3) throw invalidToken();
    const [key, at, epoch] = entry as readonly unknown[];
    const isValid = typeof key === 'string' && isKey(key) && isCount(at) && isCount(epoch);
    if (!isValid) throw invalidToken();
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
  return new HighwaterError(
    'INVALID_REQUEST',
    'invalid session token: expected a string from session.token() or receipt.sessionToken',
    { cause },
  );
}
