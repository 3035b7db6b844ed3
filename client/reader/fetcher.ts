/**
 * Fetches a set of partitions into a buffer, for both readers and consumers. A partition moves to
 * another replica when its broker fails, loses leadership or lags behind the session. Only errors
 * that no retry can fix reach the user.
 *
 * Invariant: received data continues earlier data without a gap, whichever broker sent it. Each
 * broker checks the cursor's offset and epoch against its own log (rule positions-have-epochs).
 */
import type {
  FetchResponse,
  PartitionBatches,
  ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Timer } from '../../proto/runtime/clock.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import { describeCause, stallMs } from '../client-log.ts';
import { withDistance } from '../connection/distance.ts';
import type { ClientContext } from '../context/client-context.ts';
import { SharedBackoff } from '../context/shared-backoff.ts';
import { type ClusterView, leaderOf } from '../metadata/cluster-view.ts';
import type { Session } from '../session.ts';
import { chooseReplica, type ReadFrom } from './core/replica-choice.ts';
import { endMarker, FetchBuffer, scanBatches, slicePayload } from './fetch-buffer.ts';
import { type FetchConnection, FetchConnections } from './fetch-connection.ts';
import type { PartitionCursor, ReadPosition } from './partition-cursor.ts';
import {
  findRemovalError,
  isRetriable,
  type ReadFailure,
  toError,
  withPartition,
} from './read-errors.ts';
import type { Isolation } from './reader-options.ts';
import {
  type AddressedReplica,
  canKeepReplica,
  findRecoveredRackReplica,
  listCandidates,
  routingFingerprint,
} from './replica-candidates.ts';

const backoff = { minMs: 20, maxMs: 1_000 };
const sweepMs = 500;
/** How long a failed replica is avoided, if there is an alternative. */
const avoidMs = 5_000;
/** A replica that has sent nothing for this long is assumed to lag behind the session. */
const laggingMs = 1_000;
/** How long to retry when brokers do not know a partition that the metadata assigns to them. */
const unknownPartitionTimeoutMs = 10_000;
const openTransactionCause =
  'a transaction is open. If its producer has crashed, it ends after transactionTimeoutMs, or when a producer with the same transactionalId starts one. See "highwater transaction list --unfinished".';

interface FetcherOptions {
  readonly context: ClientContext;
  readonly session: Session;
  readonly readFrom: ReadFrom;
  readonly rack: string | undefined;
  readonly level: ReadLevel;
  readonly isolation: Isolation;
  readonly maxPrefetchBytes: number;
  /** Where to continue after OFFSET_OUT_OF_RANGE. Without it, that error is final. */
  readonly resetPosition?: (cursor: PartitionCursor) => Promise<ReadPosition>;
  /** For consumers: the buffer never ends, and a partition's error is queued after its records. */
  readonly isOpenEnded?: boolean;
}

/** The connection and retry state of one partition. */
interface FetchState {
  readonly cursor: PartitionCursor;
  connection?: FetchConnection | undefined;
  /** Identifies the current attempt in responses. */
  tag?: number;
  startedMs: number;
  hasResponse: boolean;
  /** Consecutive failed attempts. */
  failures: number;
  /** The error of the last attempt, until one succeeds. */
  lastError?: ReadFailure | undefined;
  /** When a sweep first found the partition unable to fetch. */
  stalledSinceMs?: number | undefined;
  /** Start of the current run of unknown-topic or unknown-partition errors. */
  unknownSinceMs?: number | undefined;
  /** The routing fingerprint at the last failure. Set only while backing off. */
  failedFingerprint?: string | undefined;
  /** Replicas to avoid, and until when. */
  readonly avoided: Map<NodeId, number>;
  /** The start offset is being looked up, initially or after OFFSET_OUT_OF_RANGE. */
  isResolving: boolean;
}

export class Fetcher {
  readonly buffer = new FetchBuffer();
  readonly #options: FetcherOptions;
  readonly #states = new Map<PartitionCursor, FetchState>();
  /** Current attempts by tag, so that responses to earlier ones are ignored. */
  readonly #statesByTag = new Map<number | undefined, FetchState>();
  readonly #connections: FetchConnections;
  readonly #stop = new AbortController();
  readonly #backoff: SharedBackoff;
  /** Deferred, so that all connections opened in this tick get their share of credit. */
  readonly #replenishSoon: () => void;
  readonly #finishSoon: () => void;
  readonly #stopWatching: () => void;
  /** The previous metadata, to detect what an update changed. */
  #view: ClusterView;
  #sweepTimer: Timer | undefined;
  #isClosed = false;
  #lastTag = 0;

  constructor(options: FetcherOptions) {
    this.#options = options;
    const { context, level, maxPrefetchBytes } = options;
    this.#connections = new FetchConnections({
      context,
      level,
      maxPrefetchBytes,
      onMessage: (from, message) => this.#onMessage(from, message),
      onClose: (from, error) => this.#onClose(from, error),
    });
    this.#backoff = new SharedBackoff(context.runtime, backoff, this.#stop.signal);
    this.#replenishSoon = oncePerTick(context.runtime.clock, () => this.replenish());
    this.#finishSoon = oncePerTick(context.runtime.clock, () => this.#finishIfDone());
    this.#view = context.metadata.view;
    this.#stopWatching = context.metadata.onChange(() => this.#onMetadataChange());
    this.#scheduleSweep();
  }

  add(cursor: PartitionCursor): void {
    this.#startFetch(this.#track(cursor));
  }

  /** Starts fetching once `resolved` has positioned the cursor. Other partitions do not wait. */
  async addWhenResolved(cursor: PartitionCursor, resolved: Promise<void>): Promise<void> {
    const state = this.#track(cursor);
    state.isResolving = true;
    try {
      await resolved;
      state.isResolving = false;
      this.#startFetch(state);
      this.#finishSoon();
    } catch (caught) {
      this.#failPartition(cursor, withPartition(HighwaterError.from(caught), cursor));
    }
  }

  /** Stops fetching a partition. The caller must skip its chunks that are already buffered. */
  remove(cursor: PartitionCursor): void {
    cursor.markDone();
    const state = this.#states.get(cursor);
    if (state === undefined) return;
    this.#states.delete(cursor);
    this.#statesByTag.delete(state.tag);
    this.#stopFetch(state);
  }

  /** Grants the brokers new credit after buffered data was consumed. */
  replenish(): void {
    this.#connections.grant(this.buffer.bytes);
  }

  close(): void {
    this.#disconnect();
    this.buffer.close();
  }

  /** Stops fetching, but keeps the buffered data. */
  #disconnect(): void {
    this.#isClosed = true;
    this.#stopWatching();
    this.#sweepTimer?.cancel();
    this.#stop.abort();
    this.#connections.close();
  }

  #track(cursor: PartitionCursor): FetchState {
    const state = this.#states.get(cursor) ?? {
      cursor,
      startedMs: 0,
      hasResponse: false,
      failures: 0,
      avoided: new Map(),
      isResolving: false,
    };
    this.#states.set(cursor, state);
    return state;
  }

  #startFetch(state: FetchState): void {
    const { cursor } = state;
    // Fetching during a reset would get OFFSET_OUT_OF_RANGE again, and reset twice.
    if (this.#isClosed || state.isResolving) return;
    // An empty range is never fetched, so no broker would report it as caught up.
    if (cursor.isAtEnd) {
      cursor.markDone();
      this.buffer.push(endMarker(cursor));
    }
    if (cursor.isDone || this.#failIfRemoved(cursor)) return;
    const chosen = this.#selectReplica(state);
    state.failedFingerprint = undefined;
    if (chosen === undefined) return; // The next metadata update tries again.
    const connection = this.#connections.connect(chosen.nodeId, chosen.address);
    state.connection = connection;
    state.hasResponse = false;
    state.startedMs = this.#options.context.runtime.clock.now();
    this.#statesByTag.delete(state.tag);
    state.tag = ++this.#lastTag;
    this.#statesByTag.set(state.tag, state);
    const { session, isolation } = this.#options;
    connection.start(cursor.createRequest(session, state.tag, isolation));
    this.#replenishSoon();
  }

  #stopFetch(state: FetchState): void {
    const { topic, partition } = state.cursor;
    state.connection?.stop({ topicId: topic.topicId, partition });
    state.connection = undefined;
  }

  #selectReplica({ cursor, avoided }: FetchState): AddressedReplica | undefined {
    const { context, rack } = this.#options;
    const candidates = listCandidates(
      cursor,
      avoided,
      context.metadata.view,
      context.runtime.clock.now(),
    );
    const readFrom = effectiveReadFrom(this.#options);
    const chosen = chooseReplica(candidates, { readFrom, rack, tieBreaker: cursor.tieBreaker });
    return candidates.find(({ nodeId }) => nodeId === chosen?.nodeId);
  }

  /** Moves the partition if a different replica is now the best choice. */
  #switchReplica(state: FetchState, from: FetchConnection): void {
    const chosen = this.#selectReplica(state);
    if (chosen === undefined || chosen.nodeId === from.nodeId) return;
    this.#stopFetch(state);
    this.#startFetch(state);
  }

  #onMessage(connection: FetchConnection, message: FetchResponse): void {
    const payload = message.batches[0];
    let at = 0;
    for (const fetched of message.partitions) {
      const from = at;
      at += fetched.batchBytes;
      const state = this.#statesByTag.get(fetched.tag);
      if (state?.connection !== connection) continue;
      this.#onPartitionData(state, fetched, slicePayload(payload, from, fetched.batchBytes));
    }
    this.#finishIfDone();
    this.replenish();
  }

  #onPartitionData(state: FetchState, fetched: PartitionBatches, bytes: Buffer): void {
    if (fetched.failure !== undefined) return this.#onFetchError(state, fetched.failure);
    try {
      const { cursor } = state;
      const headers = scanBatches(bytes);
      const range = cursor.remaining;
      cursor.advance(fetched, headers, this.#options.isolation);
      state.hasResponse = true;
      state.failures = 0;
      state.lastError = undefined;
      state.stalledSinceMs = undefined;
      this.#options.context.counters.bytesFetched += bytes.length;
      state.unknownSinceMs = undefined;
      this.buffer.push({ cursor, range, bytes, headers, isCaughtUp: fetched.caughtUp });
    } catch (caught) {
      this.#onFetchError(state, HighwaterError.from(caught));
    }
  }

  #onClose(connection: FetchConnection, error: HighwaterError | undefined): void {
    this.#options.context.metadata.requestUpdate();
    const reason =
      error ?? new HighwaterError('CONNECTION_LOST', 'the broker ended the fetch stream');
    for (const state of [...this.#states.values()]) {
      if (state.connection === connection && !state.cursor.isDone)
        this.#onFetchError(state, reason);
    }
  }

  /** Resets the offset, fails the partition, or retries after a backoff. */
  #onFetchError(state: FetchState, error: ReadFailure): void {
    if (this.#isClosed) return;
    const { context, resetPosition } = this.#options;
    const { cursor, connection } = state;
    const nowMs = context.runtime.clock.now();
    const isOutOfRange = error.code === 'OFFSET_OUT_OF_RANGE';
    // Each replica applies retention by itself, so the leader may still have what a follower lacks.
    const mayExistElsewhere = isOutOfRange && this.#isOnNearestFollower(state);
    this.#stopFetch(state);
    if (isOutOfRange && !mayExistElsewhere && resetPosition !== undefined) {
      const logStartOffset = Number(toError(error).details['logStartOffset'] ?? 0);
      const reset = resetPosition(cursor).then((position) =>
        cursor.reset(position, logStartOffset),
      );
      void this.addWhenResolved(cursor, reset);
      return;
    }
    if (!mayExistElsewhere && !shouldRetry(state, error, nowMs)) {
      cursor.markDone();
      this.#failPartition(cursor, withPartition(toError(error), cursor));
      return;
    }
    state.failures++;
    state.lastError = error;
    context.counters.fetchRetries++;
    state.unknownSinceMs = isUnknownTopicOrPartition(error)
      ? (state.unknownSinceMs ?? nowMs)
      : undefined;
    state.failedFingerprint = routingFingerprint(cursor, context.metadata.view);
    if (connection !== undefined) state.avoided.set(connection.nodeId, nowMs + avoidMs);
    context.metadata.requestUpdate();
    const retry = (): void => {
      if (state.connection === undefined && !cursor.isDone) this.#startFetch(state);
    };
    this.#backoff.wait(state.failures).then(retry, () => undefined);
  }

  #isOnNearestFollower({ cursor, connection }: FetchState): boolean {
    const { context, readFrom } = this.#options;
    if (readFrom !== 'nearest' || connection === undefined) return false;
    const leader = leaderOf(context.metadata.view, cursor.topic.topicId, cursor.partition);
    return connection.nodeId !== leader?.broker.nodeId;
  }

  /** Moves the partitions whose replica is no longer the right one. */
  #onMetadataChange(): void {
    const { context, rack } = this.#options;
    const { view } = context.metadata;
    const views = { before: this.#view, view };
    this.#view = view;
    const readFrom = effectiveReadFrom(this.#options);
    const hasRack = readFrom === 'nearest' && rack !== undefined;
    for (const state of [...this.#states.values()]) {
      const { cursor, connection } = state;
      if (cursor.isDone || state.isResolving || this.#failIfRemoved(cursor)) continue;
      const near = hasRack ? findRecoveredRackReplica(cursor, views, rack) : undefined;
      if (near !== undefined) state.avoided.delete(near);
      else if (
        connection !== undefined &&
        canKeepReplica(cursor, connection.nodeId, view, readFrom)
      )
        continue;
      if (connection !== undefined) this.#switchReplica(state, connection);
      // Cut a backoff short only if the update concerns this partition.
      else if (state.failedFingerprint !== routingFingerprint(cursor, view))
        this.#startFetch(state);
    }
  }

  /** Also checked on every start, because a cursor that was resolving has missed the update. */
  #failIfRemoved(cursor: PartitionCursor): boolean {
    const error = findRemovalError(
      cursor,
      this.#options.context.metadata.view,
      effectiveReadFrom(this.#options),
    );
    if (error === undefined) return false;
    cursor.markDone();
    this.#failPartition(cursor, error);
    return true;
  }

  #scheduleSweep(): void {
    this.#sweepTimer = this.#options.context.runtime.clock.after(sweepMs, () => {
      if (this.#isClosed) return;
      this.#sweep();
      this.#scheduleSweep();
    });
  }

  #sweep(): void {
    const nowMs = this.#options.context.runtime.clock.now();
    this.#connections.checkLiveness(nowMs);
    for (const state of this.#states.values()) this.#warnIfStalled(state, nowMs);
    if (this.#options.readFrom !== 'nearest') return;
    const allowedMs = withDistance(this.#options.context.runtime, laggingMs);
    for (const state of this.#states.values()) {
      const { connection } = state;
      if (connection === undefined || !isLagging(state, nowMs - allowedMs)) continue;
      state.avoided.set(connection.nodeId, nowMs + avoidMs);
      this.#switchReplica(state, connection);
    }
  }

  #warnIfStalled(state: FetchState, nowMs: number): void {
    const { cursor, connection, lastError } = state;
    // Without credit, a healthy broker cannot respond either.
    const isBlocked = lastError !== undefined || cursor.awaitsTransaction;
    const isWaiting = connection === undefined || (isBlocked && connection.credit > 0);
    state.stalledSinceMs =
      isWaiting && !cursor.isDone ? (state.stalledSinceMs ?? nowMs) : undefined;
    if (nowMs - (state.stalledSinceMs ?? nowMs) < stallMs) return;
    const { log, metadata } = this.#options.context;
    const { topic, partition } = cursor;
    const hasLeader = leaderOf(metadata.view, topic.topicId, partition) !== undefined;
    let cause = describeCause(lastError ?? metadata.outage);
    if (!hasLeader) cause = 'the partition has no leader';
    else if (connection !== undefined && lastError === undefined) cause = openTransactionCause;
    log.warnPeriodically(
      'HIGHWATER_FETCH_STALLED',
      `A read of ${topic.name}/${partition} is still waiting: ${cause}`,
      { topic: topic.name, partition },
    );
  }

  #failPartition(cursor: PartitionCursor, error: HighwaterError): void {
    if (this.#options.isOpenEnded === true) {
      this.buffer.push(endMarker(cursor, error));
      return;
    }
    this.buffer.finish(error);
    this.#disconnect();
  }

  #finishIfDone(): void {
    if (this.#options.isOpenEnded === true) return;
    for (const { isDone } of this.#states.keys()) if (!isDone) return;
    this.buffer.finish();
  }
}

/** The `leader` and `linearizable` levels override the preferred replica. */
export function effectiveReadFrom({
  level,
  readFrom,
}: Pick<FetcherOptions, 'level' | 'readFrom'>): ReadFrom {
  return level === 'leader' || level === 'linearizable' ? 'leader' : readFrom;
}

function shouldRetry(state: FetchState, error: ReadFailure, nowMs: number): boolean {
  if (isRetriable(error) || error.code === 'CORRUPT_BATCH' || error.code === 'CLOSED') return true;
  // The broker's metadata may be behind the client's.
  if (!isUnknownTopicOrPartition(error)) return false;
  return nowMs - (state.unknownSinceMs ?? nowMs) < unknownPartitionTimeoutMs;
}

/** True if the broker has credit, but has sent nothing for an attempt that began by `sinceMs`. */
function isLagging(
  { cursor, connection, hasResponse, startedMs }: FetchState,
  sinceMs: number,
): boolean {
  const hasCredit = connection !== undefined && connection.credit > 0;
  return hasCredit && !cursor.isDone && !hasResponse && startedMs <= sinceMs;
}
