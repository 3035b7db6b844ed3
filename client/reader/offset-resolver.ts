/**
 * Resolves start and end positions (earliest, latest, a timestamp, the last N) to offsets by
 * querying partition leaders, with retries.
 */
import type { Failure, Position } from '../../proto/generated/highwater/v1/common.ts';
import { fetchService, type OffsetQuery } from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { stallMs } from '../client-log.ts';
import type { ClientContext } from '../context/client-context.ts';
import { listOffsetsTimeoutMs, type OffsetLevel } from '../context/list-offsets-batcher.ts';
import { addressOf, leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import type { Session } from '../session.ts';
import {
  formatValue,
  invalidRequest,
  toEpochMs,
  validateCount,
  validateOffset,
  validatePartition,
} from '../validation.ts';
import type { ReadPosition, ReadRange } from './partition-cursor.ts';
import { isRetriable, type ReadFailure, toError, withPartition } from './read-errors.ts';
import type { Isolation, ReaderOptions, ReadStart } from './reader-options.ts';

type OffsetSpec = NonNullable<OffsetQuery['at']>;

interface LeaderResult {
  readonly position?: Position | undefined;
  readonly failure?: ReadFailure | undefined;
}

type Attempt = (address: string) => Promise<LeaderResult>;

const defaultTimeoutMs = 30_000;
const earliestSpec: OffsetSpec = { kind: 'earliest', value: true };
const latestSpec: OffsetSpec = { kind: 'latest', value: true };

/** The partition to query, and the limits of the lookup. */
export interface OffsetTarget {
  readonly context: ClientContext;
  readonly topic: TopicView;
  readonly partition: PartitionNumber;
  readonly signal: AbortSignal;
  /** Defaults to `leader`. */
  readonly level?: OffsetLevel;
  /** Defaults to `committed`, for which the log ends at its last stable offset. */
  readonly isolation?: Isolation | undefined;
  /** When to stop retrying. Defaults to `defaultTimeoutMs` per query. */
  readonly deadlineMs?: number;
}

/** Returns the requested partition, or all partitions of the topic. */
export function selectPartitions(
  topic: TopicView,
  partition: number | undefined,
): readonly number[] {
  if (partition === undefined) return topic.partitions.map((_, index) => index);
  if (validatePartition(partition) < topic.partitions.length) return [partition];
  throw new HighwaterError(
    'UNKNOWN_PARTITION',
    `topic "${topic.name}" has partitions 0 to ${topic.partitions.length - 1}, not ${partition}`,
  );
}

/** Resolves a start position. An explicit offset is not checked against the log. */
export async function resolveStart(target: OffsetTarget, from: ReadStart): Promise<ReadPosition> {
  if (from === 'earliest') return fetchOffset(target, earliestSpec);
  if (from === 'latest') return fetchOffset(target, latestSpec);
  if ('offset' in from) {
    const at = validateOffset(from.offset);
    if (from.leaderEpoch === undefined) return { offset: at, epoch: undefined };
    const epoch = validateCount(from.leaderEpoch, 0, 'leaderEpoch') as LeaderEpoch;
    await checkEpochExists(target, epoch);
    return { offset: at, epoch };
  }
  if ('timestamp' in from) {
    const at = validateNonNegative(toEpochMs(from.timestamp, 'timestamp'), 'timestamp');
    // Query the end first, so that records written between the two queries are not skipped.
    const end = await fetchOffset(target, latestSpec);
    const found = await findOffset(target, { kind: 'timestamp', value: at });
    return { ...(found ?? end), sinceMs: at };
  }
  if (!('last' in from))
    throw invalidRequest(
      `position ${formatValue(from)}: expected { offset }, { timestamp } or { last }`,
    );
  const count = validateNonNegative(from.last, 'last');
  const [first, end] = await Promise.all([
    fetchOffset(target, earliestSpec),
    fetchOffset(target, latestSpec),
  ]);
  return { offset: offset(Math.max(first.offset, end.offset - count)), epoch: end.epoch };
}

/** A position from a future leader epoch must come from a deleted topic with the same name. */
async function checkEpochExists(
  { context, topic, partition, signal, deadlineMs }: OffsetTarget,
  epoch: LeaderEpoch,
): Promise<void> {
  const left =
    deadlineMs === undefined ? {} : { timeoutMs: deadlineMs - context.runtime.clock.now() };
  const epochExists = (): boolean => {
    const found = context.metadata.view.topicsById.get(topic.topicId)?.partitions[partition];
    return found === undefined || epoch <= found.leaderEpoch;
  };
  if (!epochExists()) await context.calls.catchUp({ signal, ...left });
  if (epochExists()) return;
  const text = `${topic.name}/${partition} has not reached leader epoch ${epoch}; the position belongs to an earlier topic with the same name`;
  throw new HighwaterError('POSITION_LOST', text, { details: { divergedAt: 0 } });
}

/** Like `resolveStart`, but rejects an explicit offset that is outside the log. */
export async function resolveStartInRange(
  target: OffsetTarget,
  from: ReadStart,
): Promise<ReadPosition> {
  const position = await resolveStart(target, from);
  if (typeof from === 'string' || !('offset' in from)) return position;
  const [first, reportedEnd] = await Promise.all([
    fetchOffset(target, earliestSpec),
    fetchOffset(target, latestSpec),
  ]);
  const end = await confirmEnd(target, reportedEnd, position);
  if (position.offset >= first.offset && position.offset <= end.offset) return position;
  throw new HighwaterError(
    'OFFSET_OUT_OF_RANGE',
    `offset ${position.offset} is out of range: ${target.topic.name}/${target.partition} can be read from ${first.offset} to ${end.offset}`,
  );
}

/**
 * Returns an end that is safe for rejecting `position`. A deposed leader may report an outdated
 * end, so one below the position is confirmed with a linearizable query.
 */
async function confirmEnd(
  target: OffsetTarget,
  end: ReadPosition,
  position: ReadPosition,
): Promise<ReadPosition> {
  if (position.offset <= end.offset || target.level === 'linearizable') return end;
  return fetchEnd({ ...target, level: 'linearizable' });
}

/**
 * The end of a bounded read. A linearizable one includes the open transactions and waits for them,
 * because a commit is acknowledged before its markers are written.
 */
function fetchEnd(target: OffsetTarget): Promise<ReadPosition> {
  const isolation = target.level === 'linearizable' ? 'uncommitted' : target.isolation;
  return fetchOffset({ ...target, isolation }, latestSpec);
}

async function fetchOffset(target: OffsetTarget, spec: OffsetSpec): Promise<ReadPosition> {
  const found = await findOffset(target, spec);
  if (found === undefined)
    throw new HighwaterError('INTERNAL', 'the ListOffsets response has no position');
  return found;
}

/** Returns undefined if no record matches. */
async function findOffset(
  target: OffsetTarget,
  spec: OffsetSpec,
): Promise<ReadPosition | undefined> {
  const { context, topic, partition, signal, level = 'leader' } = target;
  // The log start offset does not depend on transactions, so its lookup must not wait for them.
  const isStartProof = spec.kind === 'earliest' && level === 'linearizable';
  const readUncommitted = target.isolation === 'uncommitted' || isStartProof || undefined;
  const query = { topicId: topic.topicId, topic: '', partition, at: spec, readUncommitted };
  const { position } = await callLeader(target, (address) =>
    context.offsets.query(address, query, { level, signal }),
  );
  return position === undefined ? undefined : toReadPosition(position);
}

/** Runs `attempt` against the current leader until it succeeds, fails permanently or times out. */
async function callLeader(target: OffsetTarget, attempt: Attempt): Promise<LeaderResult> {
  const { context, topic, partition, signal } = target;
  const { clock } = context.runtime;
  const startedMs = clock.now();
  const { deadlineMs = startedMs + defaultTimeoutMs } = target;
  let last: ReadFailure | undefined;
  for (let failures = 1; clock.now() < deadlineMs; failures++) {
    const result = await tryLeader(target, attempt);
    if (result.failure === undefined) return result;
    last = result.failure;
    if (!context.metadata.view.topicsById.has(topic.topicId))
      throw new HighwaterError(
        'UNKNOWN_TOPIC',
        `topic "${topic.name}" was deleted, or access to it was revoked`,
        {
          cause: toError(last),
        },
      );
    // "Unknown" is retried, because the broker's metadata may differ from the client's.
    if (!isRetriable(last) && !isUnknownTopicOrPartition(last)) throw toError(last);
    // Warn here: the reader diagnoses other stalls from the metadata, which does not show an overloaded broker.
    if (last.code === 'OVERLOADED' && clock.now() - startedMs >= stallMs)
      context.log.warnStalledRequest(fetchService.listOffsets.path, toError(last));
    context.metadata.requestUpdate();
    await context.offsets.backOff(failures, signal);
  }
  if (last !== undefined) throw toError(last);
  throw new HighwaterError(
    'DEADLINE_EXCEEDED',
    `timed out looking up the offsets of ${topic.name}/${partition}`,
  );
}

async function tryLeader(
  { context, topic, partition }: OffsetTarget,
  attempt: Attempt,
): Promise<LeaderResult> {
  const leader = leaderOf(context.metadata.view, topic.topicId, partition);
  if (leader === undefined) return { failure: noLeader(topic, partition) };
  try {
    return await attempt(addressOf(leader.broker));
  } catch (caught) {
    return { failure: HighwaterError.from(caught) };
  }
}

function noLeader({ name }: TopicView, partition: number): Failure {
  const message = `${name}/${partition} has no leader`;
  return { code: 'LEADER_NOT_AVAILABLE', message, maybeWritten: false, details: new Map() };
}

/** Converts a wire position, in which epoch 0 means unknown. */
export function toReadPosition({ offset: at, leaderEpoch }: Position): ReadPosition {
  return { offset: at, epoch: leaderEpoch > 0 ? leaderEpoch : undefined };
}

function validateNonNegative(value: number, label: string): number {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `${label} ${value}: expected a whole number from 0`,
    );
  return value;
}

type RangeOptions = Pick<ReaderOptions, 'follow' | 'to' | 'level' | 'onOutOfRange'>;

/** True if the read is bounded. */
export function hasEnd({ follow, to }: RangeOptions): boolean {
  return follow === false || to !== undefined;
}

/** Whether the read ends exactly where the log does when it starts. */
export function readsToLogEnd({ follow, to }: RangeOptions): boolean {
  return to === undefined ? follow === false : to === 'latest';
}

/** Retries a lookup indefinitely for an unbounded reader, which also waits out leader outages. */
export async function retryIfUnbounded<Result>(
  options: RangeOptions,
  lookUp: () => Promise<Result>,
): Promise<Result> {
  for (;;) {
    try {
      return await lookUp();
    } catch (caught) {
      if (hasEnd(options) || !HighwaterError.from(caught).retriable) throw caught;
    }
  }
}

/** Resolves a reader's `from` and `to` options for one partition. */
export async function resolveRange(
  target: OffsetTarget,
  from: ReadStart,
  options: RangeOptions,
  session: Session,
): Promise<ReadRange> {
  const { follow, to } = options;
  const isBounded = follow === false || to === 'latest' || (to !== undefined && 'last' in to);
  const [requested, reportedEnd] = await Promise.all([
    resolveStart(target, from),
    isBounded ? fetchEnd(target) : undefined,
  ]);
  const isFixed = typeof from !== 'string' && 'offset' in from;
  const confirmedEnd =
    isFixed && reportedEnd !== undefined
      ? await confirmEnd(target, reportedEnd, requested)
      : reportedEnd;
  const latest =
    confirmedEnd === undefined
      ? undefined
      : includeSessionWrites(target, confirmedEnd, options, session);
  if (isFixed && confirmedEnd !== undefined)
    await checkNotTruncated(target, requested, confirmedEnd);
  // Nothing is fetched beyond the end, so the client must detect the out-of-range start itself.
  const isBeyond = isFixed && latest !== undefined && requested.offset > latest.offset;
  const start = isBeyond
    ? await resetOutOfRange(target, requested.offset, latest.offset, options)
    : requested;
  const toEpoch = latest?.epoch;
  if (to === undefined || to === 'latest') return { start, to: latest?.offset, toEpoch };
  const end = 'last' in to ? (await resolveStart(target, to)).offset : validateOffset(to.offset);
  const isBeforeLogEnd = latest === undefined || end < latest.offset;
  return { start, to: isBeforeLogEnd ? end : latest.offset, toEpoch, isBeforeLogEnd };
}

/** Extends the end to cover the session's writes, which may be above the high watermark. */
function includeSessionWrites(
  target: OffsetTarget,
  end: ReadPosition,
  { level }: RangeOptions,
  session: Session,
): ReadPosition {
  const seen = session.positionOf(target.topic.topicId, target.partition);
  if (seen === undefined || level === 'any') return end;
  return seen.offset > end.offset ? toReadPosition(seen) : end;
}

async function resetOutOfRange(
  target: OffsetTarget,
  requested: Offset,
  end: Offset,
  { onOutOfRange = 'fail' }: RangeOptions,
): Promise<ReadPosition> {
  if (onOutOfRange !== 'fail') return resolveStart(target, onOutOfRange);
  const name = `${target.topic.name}/${target.partition}`;
  throw new HighwaterError(
    'OFFSET_OUT_OF_RANGE',
    `offset ${requested} is out of range: ${name} ends at ${end}`,
    {
      details: { offset: requested, end },
    },
  );
}

/**
 * Validates a start position at or beyond the log end, for which a bounded read fetches nothing.
 * The log may have been truncated beneath it, which must fail with POSITION_LOST (rule positions-have-epochs).
 */
async function checkNotTruncated(
  target: OffsetTarget,
  { offset, epoch }: ReadPosition,
  end: ReadPosition,
): Promise<void> {
  if (epoch === undefined || offset < end.offset) return;
  // The common case of polling at the end needs no request.
  if (offset === end.offset && epoch === end.epoch) return;
  const { context, topic, partition, signal } = target;
  const read = { topicId: topic.topicId, topic: '', partition, offset, offsetEpoch: epoch };
  const partitions = [{ ...read, maxBytes: 1 }];
  const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 1, level: 'leader' } as const;
  const limits = { timeoutMs: listOffsetsTimeoutMs, signal };
  await callLeader(target, async (address) => {
    const response = await context.channels.call(address, fetchService.fetch, request, limits);
    const failure = response.partitions[0]?.failure;
    // No cursor holds this position yet, so the error must carry the partition and epoch.
    if (failure?.code === 'POSITION_LOST')
      return { failure: withPartition(failureToError(failure), target, { offsetEpoch: epoch }) };
    // These errors are expected here; the caller applies `onOutOfRange`.
    const isExpected = failure?.code === 'OFFSET_OUT_OF_RANGE' || failure?.code === 'NOT_CAUGHT_UP';
    return isExpected ? {} : { failure };
  });
}
