/**
 * Keeps every partition of a reader with a broker that serves it: starts it, goes on elsewhere at the
 * same place when the broker fails, is deposed or lags behind the session, and gives up only on what
 * no other broker can mend. Invariant: what is received is a gapless continuation of what was received
 * before, whichever broker sent it: the next offset and its epoch are all that is carried over, and the
 * broker checks them against its history (rule B6.8).
 */
import type { FetchResponse, PartitionBatches } from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { oncePerTick } from '../../proto/runtime/time-slicing.ts';
import type { ClusterView } from '../metadata/cluster-view.ts';
import type { FetchConnection } from './fetch-connection.ts';
import { FetchConnections } from './fetch-connections.ts';
import {
  checkEpochs,
  isLagging,
  type PartitionCursor,
  readOf,
  received,
  restartAt,
} from './partition-cursor.ts';
import { askedOf, type PartitionReadsOptions } from './partition-reads-options.ts';
import { ChunkQueue, endOf, scanBatches, shareOf } from './read-chunk.ts';
import {
  errorOf,
  isBearable,
  mayBeKeptElsewhere,
  type ReadFailure,
  whyGone,
  withPlace,
} from './read-failure.ts';
import { knownOf, mayStay, newlyNear, replicaFor } from './replica-candidates.ts';
import { SharedPauses } from './shared-pauses.ts';

const backoff = { minMs: 20, maxMs: 1_000 };
const sweepMs = 500;
/** A broker that failed is passed over for so long where there is a choice. */
const avoidMs = 5_000;

export class PartitionReads {
  readonly queue = new ChunkQueue();
  readonly #options: PartitionReadsOptions;
  readonly #cursors = new Set<PartitionCursor>();
  /** By the tag of their last start: answers to earlier ones find nobody. */
  readonly #started = new Map<number | undefined, PartitionCursor>();
  readonly #connections: FetchConnections;
  readonly #stop = new AbortController();
  readonly #pauses: SharedPauses;
  /** Each broker gets its share once the partitions of this turn are placed. */
  readonly #replenishSoon: () => void;
  readonly #finishSoon: () => void;
  readonly #stopWatching: () => void;
  /** Of the last change. */
  #view: ClusterView;
  #sweepTimer: Timer | undefined;
  #isClosed = false;
  #starts = 0;

  constructor(options: PartitionReadsOptions) {
    this.#options = options;
    const { parts, level, prefetchBytesMax } = options;
    this.#connections = new FetchConnections({
      ...{ parts, level, prefetchBytesMax },
      onMessage: (from, message) => this.#onMessage(from, message),
      onClose: (from, error) => this.#onClose(from, error),
    });
    this.#pauses = new SharedPauses(parts.runtime, backoff, this.#stop.signal);
    this.#replenishSoon = oncePerTick(parts.runtime.clock, () => this.replenish());
    this.#finishSoon = oncePerTick(parts.runtime.clock, () => this.#finishIfDone());
    this.#view = parts.metadata.view;
    this.#stopWatching = parts.metadata.onChange(() => this.#reassign());
    this.#sweepLater();
  }

  /** Reads one more partition. */
  add(cursor: PartitionCursor): void {
    this.#cursors.add(cursor);
    this.#assign(cursor);
  }

  /** Reads a partition from where its cursor stands once that is settled; the others go on meanwhile. */
  async addSettled(cursor: PartitionCursor, settled: Promise<void>): Promise<void> {
    this.#cursors.add(cursor);
    cursor.isMoving = true;
    try {
      await settled;
      cursor.isMoving = false;
      this.#assign(cursor);
      this.#finishSoon();
    } catch (caught) {
      this.#giveUp(cursor, withPlace(HighwaterError.from(caught), cursor));
    }
  }

  /** Reads a partition no longer; what is queued of it is left to the consumer to pass over. */
  remove(cursor: PartitionCursor): void {
    this.#cursors.delete(cursor);
    this.#started.delete(cursor.tag);
    cursor.isDone = true;
    cursor.connection?.stop({ topicId: cursor.topic.topicId, partition: cursor.partition });
    cursor.connection = undefined;
  }

  /** Bytes were consumed: more may be sent. */
  replenish(): void {
    this.#connections.grant(this.queue.bytes);
  }

  close(): void {
    this.#leaveBrokers();
    this.queue.close();
  }

  /** Nothing more is received; what is queued stays. */
  #leaveBrokers(): void {
    this.#isClosed = true;
    this.#stopWatching();
    this.#sweepTimer?.cancel();
    this.#stop.abort();
    this.#connections.close();
  }

  #assign(cursor: PartitionCursor): void {
    // Started where it stands, one that moves would be told again that this is not kept, and move twice.
    if (this.#isClosed || cursor.isMoving) return;
    // It may begin behind all that it should read, or go on there: no broker will say that it is caught up.
    if (cursor.to !== undefined && cursor.next >= cursor.to) {
      cursor.isDone = true;
      this.queue.push(endOf(cursor));
    }
    if (cursor.isDone || this.#endsIfGone(cursor)) return;
    const { clock } = this.#options.parts.runtime;
    const chosen = replicaFor(cursor, this.#options);
    cursor.failedUnder = undefined;
    if (chosen === undefined) return; // The metadata will tell when there is somebody to ask.
    const connection = this.#connections.to(chosen.nodeId, chosen.address);
    cursor.connection = connection;
    cursor.isHeard = false;
    cursor.startedMs = clock.now();
    this.#started.delete(cursor.tag);
    cursor.tag = ++this.#starts;
    this.#started.set(cursor.tag, cursor);
    const read = readOf(cursor, this.#options.session);
    cursor.tokenEpoch = read.token?.leaderEpoch;
    connection.start(read);
    this.#replenishSoon();
  }

  /** Goes on at another broker, if another one is to be asked by now. */
  #move(cursor: PartitionCursor, from: FetchConnection): void {
    const chosen = replicaFor(cursor, this.#options);
    if (chosen === undefined || chosen.nodeId === from.nodeId) return;
    from.stop({ topicId: cursor.topic.topicId, partition: cursor.partition });
    this.#assign(cursor);
  }

  #onMessage(connection: FetchConnection, message: FetchResponse): void {
    const payload = message.batches[0];
    let at = 0;
    for (const part of message.partitions) {
      const from = at;
      at += part.batchBytes;
      const cursor = this.#started.get(part.tag);
      if (cursor?.connection !== connection) continue;
      this.#onPart(cursor, part, shareOf(payload, from, part.batchBytes));
    }
    this.#finishIfDone();
    this.replenish();
  }

  #onPart(cursor: PartitionCursor, part: PartitionBatches, bytes: Buffer): void {
    if (part.failure !== undefined) return this.#failed(cursor, part.failure);
    try {
      const headers = scanBatches(bytes);
      checkEpochs(cursor, headers);
      const { topic, partition, next: from, to } = cursor;
      const place = { topicId: topic.topicId, topic: topic.name, partition, from, to };
      received(cursor, part, bytes.length);
      this.queue.push({ cursor, place, bytes, headers, isCaughtUp: part.caughtUp });
    } catch (caught) {
      this.#failed(cursor, HighwaterError.from(caught));
    }
  }

  #onClose(connection: FetchConnection, error: HighwaterError | undefined): void {
    this.#options.parts.metadata.requestUpdate();
    const reason = error ?? new HighwaterError('CONNECTION_LOST', 'the broker ended the stream');
    // Whoever is told that one was given up takes it out of the list.
    for (const cursor of [...this.#cursors]) {
      if (cursor.connection === connection && !cursor.isDone) this.#failed(cursor, reason);
    }
  }

  /** One attempt failed: another broker, or the same one after a pause; or the end of reading. */
  #failed(cursor: PartitionCursor, error: ReadFailure): void {
    if (this.#isClosed) return;
    const { parts } = this.#options;
    const nowMs = parts.runtime.clock.now();
    const isKept = mayBeKeptElsewhere(cursor, error, this.#options);
    const { connection } = cursor;
    cursor.connection = undefined;
    connection?.stop({ topicId: cursor.topic.topicId, partition: cursor.partition });
    const { restart } = this.#options;
    if (!isKept && error.code === 'OFFSET_OUT_OF_RANGE' && restart !== undefined) {
      const keptFrom = Number(errorOf(error).facts['logStartOffset'] ?? 0);
      const moved = restart(cursor).then((place) => restartAt(cursor, place, keptFrom));
      void this.addSettled(cursor, moved);
      return;
    }
    if (!isKept && !isBearable(cursor, error, nowMs)) {
      cursor.isDone = true;
      this.#giveUp(cursor, withPlace(errorOf(error), cursor));
      return;
    }
    cursor.failures++;
    cursor.unknownSinceMs = isUnknownTopicOrPartition(error)
      ? (cursor.unknownSinceMs ?? nowMs)
      : undefined;
    cursor.failedUnder = knownOf(cursor, parts.metadata.view);
    if (connection !== undefined) cursor.avoided.set(connection.nodeId, nowMs + avoidMs);
    parts.metadata.requestUpdate();
    const again = (): void => {
      if (cursor.connection === undefined && !cursor.isDone) this.#assign(cursor);
    };
    this.#pauses.after(cursor.failures).then(again, () => undefined);
  }

  /** The metadata has changed: who reads from a broker that is no longer the right one moves. */
  #reassign(): void {
    const { parts, rack } = this.#options;
    const { view } = parts.metadata;
    const views = { before: this.#view, view };
    this.#view = view;
    const readFrom = askedOf(this.#options);
    const hasRack = readFrom === 'nearest' && rack !== undefined;
    for (const cursor of [...this.#cursors]) {
      if (cursor.isDone || cursor.isMoving || this.#endsIfGone(cursor)) continue;
      const near = hasRack ? newlyNear(cursor, views, rack) : undefined;
      if (near !== undefined) cursor.avoided.delete(near);
      else if (mayStay(cursor, view, readFrom)) continue;
      if (cursor.connection !== undefined) this.#move(cursor, cursor.connection);
      // After a failure news of other partitions are no reason to skip the pause.
      else if (cursor.failedUnder !== knownOf(cursor, view)) this.#assign(cursor);
    }
  }

  /** The metadata tells it once: who was still asking where to begin finds out when it knows. True if so. */
  #endsIfGone(cursor: PartitionCursor): boolean {
    const error = whyGone(cursor, this.#options);
    if (error === undefined) return false;
    cursor.isDone = true;
    this.#giveUp(cursor, error);
    return true;
  }

  #sweepLater(): void {
    this.#sweepTimer = this.#options.parts.runtime.clock.after(sweepMs, () => {
      if (this.#isClosed) return;
      this.#sweep();
      this.#sweepLater();
    });
  }

  #sweep(): void {
    const nowMs = this.#options.parts.runtime.clock.now();
    this.#connections.checkSilence(nowMs);
    if (this.#options.readFrom !== 'nearest') return;
    for (const cursor of this.#cursors) {
      const { connection } = cursor;
      if (connection === undefined || !isLagging(cursor, nowMs)) continue;
      cursor.avoided.set(connection.nodeId, nowMs + avoidMs);
      this.#move(cursor, connection);
    }
  }

  #giveUp(cursor: PartitionCursor, error: HighwaterError): void {
    if (this.#options.isOpenEnded === true) {
      this.queue.push(endOf(cursor, error));
      return;
    }
    this.queue.finish(error);
    this.#leaveBrokers();
  }

  #finishIfDone(): void {
    if (this.#options.isOpenEnded === true) return;
    for (const { isDone } of this.#cursors) if (!isDone) return;
    this.queue.finish();
  }
}
