/**
 * The rules of a fetch session (KIP-227). A full request lists every partition, and so does its
 * response. The incremental requests that follow list only what the client has changed, and their
 * responses only what it does not know yet.
 *
 * A client that wants no session sends only full requests. It still gets one, with ID 0, so that
 * the broker can tell which partitions differ from its previous request.
 */

import { textBytes } from '../../../../proto/model/limits/client-state.ts';

/** The epochs of full requests. Those of incremental requests count up from 1. */
export const fetchEpochs = { open: 0, sessionless: -1 } as const;

const maxEpoch = 2 ** 31 - 1;
/** Estimates of heap use. A partition's estimate includes its watch on the replica. */
const heapBytes = { session: 2_048, topic: 320, partition: 576 };

/** A topic as the client names it: by name or by ID, depending on the version. */
interface NamedTopic {
  readonly topic: string;
  readonly topicId: string;
}

interface Position {
  readonly partition: number;
  fetchOffset: number;
  currentLeaderEpoch: number;
  partitionMaxBytes: number;
}

export interface SessionRequest {
  readonly sessionId: number;
  readonly sessionEpoch: number;
  readonly topics: readonly (NamedTopic & { readonly partitions: readonly Readonly<Position>[] })[];
  readonly forgottenTopicsData: readonly (NamedTopic & {
    readonly partitions: readonly number[];
  })[];
}

interface Offsets {
  highWatermark: number;
  lastStableOffset: number;
  logStartOffset: number;
}

/** The client's position in a partition, and the offsets that it was last told, or -1. */
export interface SessionPartition extends Position, Offsets {
  readonly topic: NamedTopic;
  /** The number of the last request that listed it. */
  listedIn: number;
}

interface SessionTopic extends NamedTopic {
  readonly partitions: Map<number, SessionPartition>;
}

/** One request's effect on the session's partitions. */
export interface SessionChange {
  /** The partitions of the request, in its order and each once. */
  readonly listed: SessionPartition[];
  /** The partitions that are new or have a new position. Some may also be in `removed`. */
  readonly moved: SessionPartition[];
  readonly removed: SessionPartition[];
}

export type SessionError =
  'FETCH_SESSION_ID_NOT_FOUND' | 'INVALID_FETCH_SESSION_EPOCH' | 'FETCH_SESSION_TOPIC_ID_ERROR';

export function isFullFetch({ sessionEpoch }: SessionRequest): boolean {
  return sessionEpoch === fetchEpochs.open || sessionEpoch === fetchEpochs.sessionless;
}

/** The next session ID or epoch. Both are positive, and wrap around. */
export function successorOf(value: number): number {
  return (value % maxEpoch) + 1;
}

export class FetchSession {
  readonly #topics = new Map<string, SessionTopic>();
  #id = 0;
  #nextEpoch = 0;
  #usesTopicIds = false;
  #requestCount = 0;
  #size = 0;
  #topicBytes = 0;

  /** 0 if the client has not asked for the session, or has removed its last partition. */
  get id(): number {
    return this.#id;
  }

  get size(): number {
    return this.#size;
  }

  get bytes(): number {
    return heapBytes.session + this.#topicBytes + heapBytes.partition * this.#size;
  }

  /**
   * Why a request does not continue this session, if it does not. After a lost request or response,
   * the two sides no longer agree on what the other knows, which the epoch reveals.
   */
  check(request: SessionRequest, usesTopicIds: boolean): SessionError | undefined {
    if (isFullFetch(request)) return undefined;
    if (this.#id === 0 || request.sessionId !== this.#id) return 'FETCH_SESSION_ID_NOT_FOUND';
    if (request.sessionEpoch !== this.#nextEpoch) return 'INVALID_FETCH_SESSION_EPOCH';
    return usesTopicIds === this.#usesTopicIds ? undefined : 'FETCH_SESSION_TOPIC_ID_ERROR';
  }

  /** Applies a request that has passed `check`. One that opens a session gives it `newId`. */
  apply(request: SessionRequest, usesTopicIds: boolean, newId: number): SessionChange {
    const change: SessionChange = { listed: [], moved: [], removed: [] };
    this.#requestCount++;
    this.#nextEpoch = successorOf(request.sessionEpoch);
    this.#usesTopicIds = usesTopicIds;
    for (const { partitions, ...name } of request.topics) {
      if (partitions.length === 0) continue;
      const topic = this.#topics.get(keyOf(name)) ?? this.#addTopic(name);
      for (const position of partitions) this.#update(topic, position, change);
    }
    if (isFullFetch(request)) {
      this.#id = request.sessionEpoch === fetchEpochs.open ? newId : 0;
      if (change.listed.length < this.#size) this.#removeUnlisted(change);
    } else {
      for (const { partitions, ...name } of request.forgottenTopicsData) {
        const topic = this.#topics.get(keyOf(name));
        if (topic !== undefined) for (const index of partitions) this.#remove(topic, index, change);
      }
      if (this.#size === 0) this.#id = 0;
    }
    return change;
  }

  #addTopic(name: NamedTopic): SessionTopic {
    const topic = { topic: name.topic, topicId: name.topicId, partitions: new Map() };
    this.#topics.set(keyOf(name), topic);
    this.#topicBytes += bytesOf(name);
    return topic;
  }

  #update(topic: SessionTopic, position: Readonly<Position>, change: SessionChange): void {
    const known = topic.partitions.get(position.partition);
    const entry = known ?? this.#add(topic, position.partition);
    if (entry.listedIn !== this.#requestCount) change.listed.push(entry);
    entry.listedIn = this.#requestCount;
    const { fetchOffset, currentLeaderEpoch, partitionMaxBytes } = position;
    const isSame =
      known?.fetchOffset === fetchOffset && known.currentLeaderEpoch === currentLeaderEpoch;
    entry.fetchOffset = fetchOffset;
    entry.currentLeaderEpoch = currentLeaderEpoch;
    entry.partitionMaxBytes = partitionMaxBytes;
    if (!isSame) change.moved.push(entry);
  }

  #add(topic: SessionTopic, partition: number): SessionPartition {
    const entry = {
      topic,
      partition,
      fetchOffset: -1,
      currentLeaderEpoch: -1,
      partitionMaxBytes: 0,
      highWatermark: -1,
      lastStableOffset: -1,
      logStartOffset: -1,
      listedIn: 0,
    };
    topic.partitions.set(partition, entry);
    this.#size++;
    return entry;
  }

  #removeUnlisted(change: SessionChange): void {
    for (const topic of this.#topics.values())
      for (const { partition, listedIn } of topic.partitions.values())
        if (listedIn !== this.#requestCount) this.#remove(topic, partition, change);
  }

  #remove(topic: SessionTopic, partition: number, change: SessionChange): void {
    const entry = topic.partitions.get(partition);
    if (entry === undefined) return;
    topic.partitions.delete(partition);
    this.#size--;
    change.removed.push(entry);
    if (topic.partitions.size > 0) return;
    this.#topics.delete(keyOf(topic));
    this.#topicBytes -= bytesOf(topic);
  }
}

/** Prefixes a name so that it cannot collide with a topic ID, since one connection may use both. */
function keyOf({ topic, topicId }: NamedTopic): string {
  return topic === '' ? topicId : `/${topic}`;
}

/** The name is held twice: as it is, and as a key. */
function bytesOf({ topic }: NamedTopic): number {
  return heapBytes.topic + 2 * textBytes(topic);
}

interface Result extends Partial<Readonly<Record<keyof Offsets, number | undefined>>> {
  readonly errorCode?: number | undefined;
  readonly preferredReadReplica?: number | undefined;
  readonly records?: { readonly length: number } | undefined;
}

/**
 * Remembers a partition's result, and returns whether an incremental response must include it. A
 * failure has no offsets, so the first success after it is included too.
 */
export function recordResult(entry: SessionPartition, result: Result): boolean {
  const { highWatermark = -1, lastStableOffset = -1, logStartOffset = -1 } = result;
  const hasNewOffsets =
    highWatermark !== entry.highWatermark ||
    lastStableOffset !== entry.lastStableOffset ||
    logStartOffset !== entry.logStartOffset;
  entry.highWatermark = highWatermark;
  entry.lastStableOffset = lastStableOffset;
  entry.logStartOffset = logStartOffset;
  return (
    hasNewOffsets ||
    (result.records?.length ?? 0) > 0 ||
    result.errorCode !== undefined ||
    result.preferredReadReplica !== undefined
  );
}
