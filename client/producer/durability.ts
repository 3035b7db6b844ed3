/**
 * Waits for acknowledged writes to reach a stronger acknowledgement level, for `Receipt.reached`
 * and `Producer.barrier`. The current leader is asked, and responds with LEADERSHIP_LOST if its log
 * does not contain the records.
 */

import {
  type AwaitStoredResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import { asMaybeWritten, HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { retry, timeoutUntil } from '../../proto/runtime/retry.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isDenial } from '../errors.ts';
import { withJson } from '../json.ts';
import { addressOf, leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import type { SessionPosition } from '../session.ts';
import {
  formatValue,
  invalidRequest,
  validateChoice,
  validateCount,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { waitForCallback } from '../waiting.ts';

/** The exclusive end offset of a write, and the leader epoch in which it was acknowledged. */
export interface WrittenPosition {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

/** The durability to wait for. */
export type DurabilityTarget =
  | {
      /** Wait until the records satisfy this acknowledgement level. */
      readonly acks: Acks;
    }
  | {
      /** Wait until this many replicas, including the leader, have stored the records. */
      readonly replicas: number;
    };

/** How widely records have been replicated. */
export interface DurabilityStatus {
  /** Whether the requested level was reached before the timeout. */
  readonly isReached: boolean;
  /** IDs of the brokers that have stored the records. Empty if the leader never responded. */
  readonly storedBy: readonly number[];
  /** Size of the ISR, or 0 if the leader never responded. */
  readonly isrSize: number;
}

/** Limits on waiting for durability. */
export interface DurabilityOptions {
  /**
   * How long to wait.
   * @defaultValue 30000
   */
  readonly timeoutMs?: Duration;
  /** Cancels the wait. The records are not affected. */
  readonly signal?: AbortSignal;
}

const defaultTimeoutMs = 30_000;
/** Long enough to connect, make the call and replicate. An attempt that times out is retried. */
const maxAttemptMs = 5_000;
const backoff = { minMs: 20, maxMs: 500 };

function validateWantedLevel(wanted: DurabilityTarget, options: DurabilityOptions): void {
  const { timeoutMs = defaultTimeoutMs } = withDurations(validateOptions(options, 'limits'));
  validateOptions(wanted, 'level');
  if ('replicas' in wanted) validateCount(wanted.replicas, 1, 'replicas');
  else validateChoice(wanted.acks, acksLevels, 'acks');
  if (typeof timeoutMs !== 'number' || Number.isNaN(timeoutMs))
    throw invalidRequest(`timeoutMs ${formatValue(timeoutMs)}: expected a number`);
}

/** Waits until the level is reached or the timeout passes, and returns the last known state. */
export async function awaitStoredLevel(
  context: ClientContext,
  position: WrittenPosition,
  wanted: DurabilityTarget,
  options: DurabilityOptions = {},
): Promise<DurabilityStatus> {
  validateWantedLevel(wanted, options);
  try {
    return await pollUntilReached(context, position, wanted, options);
  } catch (caught) {
    throw toWriteError(HighwaterError.from(caught));
  }
}

async function pollUntilReached(
  context: ClientContext,
  position: WrittenPosition,
  wanted: DurabilityTarget,
  options: DurabilityOptions,
): Promise<DurabilityStatus> {
  const { clock, random } = context.runtime;
  const deadlineMs = clock.now() + (withDurations(options).timeoutMs ?? defaultTimeoutMs);
  let last: DurabilityStatus = { isReached: false, storedBy: [], isrSize: 0 };
  const { signal } = options;
  const query = () => {
    throwIfAborted(signal);
    const waitMs = timeoutUntil(clock, deadlineMs, maxAttemptMs);
    return queryLeader(context, position, wanted, { waitMs, signal });
  };
  const isRetriable = (error: HighwaterError) =>
    error.retriable && error.code !== 'LEADERSHIP_LOST';
  const onRetry = () => context.metadata.requestUpdate();
  const policy = { clock, random, deadlineMs, signal, backoff, isRetriable, onRetry };
  try {
    do {
      const { reached, storedBy, isrSize } = await retry(query, policy);
      last = { isReached: reached, storedBy, isrSize };
    } while (!last.isReached && clock.now() < deadlineMs);
  } catch (caught) {
    if (!isRetriable(HighwaterError.from(caught))) throw caught;
    // Time ran out. The caller's next query must not go to the same unresponsive leader.
    context.metadata.requestUpdate();
  }
  return last;
}

/** A failed query does not undo the write. Reporting `not-written` would invite a duplicate. */
function toWriteError(error: HighwaterError): HighwaterError {
  const { code, message, details } = error;
  if (!isDenial(error)) return asMaybeWritten(error);
  return new HighwaterError(code, `cannot check the durability of the records: ${message}`, {
    cause: error,
    outcome: 'maybe-written',
    details,
  });
}

function queryLeader(
  context: ClientContext,
  position: WrittenPosition,
  wanted: DurabilityTarget,
  { waitMs, signal }: { readonly waitMs: number; readonly signal: AbortSignal | undefined },
): Promise<AwaitStoredResponse> {
  const { topicId, partition, offset, leaderEpoch } = position;
  const { view } = context.metadata;
  if (!view.topicsById.has(topicId))
    throw new HighwaterError(
      'UNKNOWN_TOPIC',
      `topic ${topicId} was deleted, along with its records`,
    );
  const leader = leaderOf(view, topicId, partition);
  if (leader === undefined)
    throw new HighwaterError('LEADER_NOT_AVAILABLE', 'the partition has no leader');
  return context.channels.call(
    addressOf(leader.broker),
    produceService.awaitStored,
    {
      topicId,
      topic: '',
      partition,
      leaderEpoch,
      endOffset: offset,
      acks: 'acks' in wanted ? wanted.acks : 'unspecified',
      replicas: 'acks' in wanted ? 0 : wanted.replicas,
      timeoutMs: Math.ceil(waitMs),
    },
    { timeoutMs: waitMs + 1_000, ...(signal === undefined ? {} : { signal }) },
  );
}

/** The result of {@link Producer.barrier} for one partition. */
export interface BarrierResult extends DurabilityStatus {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** The result covers the producer's records below this offset. */
  readonly endOffset: bigint;
}

/** The acknowledged writes to one partition, as tracked by `PartitionProducer`. */
interface WrittenPartition {
  readonly topic: TopicView;
  readonly partition: PartitionNumber;
  readonly writtenEnds: readonly SessionPosition[];
  forgetWrittenEnd(end: SessionPosition): void;
}

interface BarrierHost {
  flush(): Promise<void>;
  readonly sender: {
    readonly closeReason: HighwaterError | undefined;
    partitions(): Iterable<WrittenPartition>;
  };
}

/** Flushes, then checks all written partitions concurrently. One timeout covers both steps. */
export async function runBarrier(
  context: ClientContext,
  host: BarrierHost,
  wanted: DurabilityTarget & DurabilityOptions,
): Promise<readonly BarrierResult[]> {
  validateWantedLevel(wanted, validateOptions(wanted, 'barrier'));
  const { clock } = context.runtime;
  const { signal, timeoutMs = defaultTimeoutMs } = withDurations(wanted);
  const deadlineMs = clock.now() + timeoutMs;
  const isFlushed = await waitForCallback({ clock, deadlineMs, signal }, (end) => {
    void host.flush().then(end);
    return () => undefined;
  });
  if (!isFlushed)
    throw new HighwaterError(
      'ACK_TIMEOUT',
      `barrier timed out after ${timeoutMs} ms waiting for in-flight sends; they may still be written`,
    );
  const { closeReason } = host.sender;
  if (closeReason !== undefined)
    throw new HighwaterError(
      closeReason.code,
      `cannot complete the barrier: ${closeReason.message}`,
      {
        cause: closeReason,
        outcome: 'maybe-written',
      },
    );
  const losses: Loss[] = [];
  const checks = Array.from(host.sender.partitions(), (written) =>
    checkPartition(context, written, { ...wanted, deadlineMs, losses }),
  );
  const results = await Promise.all(checks);
  if (losses.length === 0) return results.flat();
  for (const { partition, end } of losses) partition.forgetWrittenEnd(end);
  throw lossError(losses);
}

/** Acknowledged records that the partition's current leader does not have. */
interface Loss {
  readonly partition: WrittenPartition;
  readonly end: SessionPosition;
  readonly error: HighwaterError;
}

type BarrierCheck = DurabilityTarget &
  DurabilityOptions & {
    readonly deadlineMs: number;
    /** Collected across partitions, so that no loss is forgotten before it is reported. */
    readonly losses: Loss[];
  };

/**
 * Checks the writes of every leader epoch, because a later leader may have overwritten earlier
 * ones.
 */
async function checkPartition(
  context: ClientContext,
  written: WrittenPartition,
  { deadlineMs, losses, ...wanted }: BarrierCheck,
): Promise<BarrierResult[]> {
  const { writtenEnds, topic, partition } = written;
  const last = writtenEnds.at(-1);
  for (const end of writtenEnds) {
    const position = { topicId: topic.topicId, partition, ...end };
    const options = { ...wanted, timeoutMs: deadlineMs - context.runtime.clock.now() };
    try {
      const level = await awaitStoredLevel(context, position, wanted, options);
      if (end === last || !level.isReached)
        return [
          withJson({
            topic: topic.name,
            partition,
            endOffset: BigInt(last?.offset ?? 0),
            ...level,
          }),
        ];
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (error.code !== 'LEADERSHIP_LOST') throw error;
      losses.push({ partition: written, end, error });
      return [];
    }
    written.forgetWrittenEnd(end);
  }
  return [];
}

function lossError(losses: readonly Loss[]): HighwaterError {
  const names = losses.map(({ partition: { topic, partition } }) => `${topic.name}/${partition}`);
  const cause = losses[0]?.error;
  return new HighwaterError('LEADERSHIP_LOST', `${names.join(', ')}: ${cause?.message}`, {
    cause,
    details: { ...cause?.details, lost: names.join(',') },
  });
}
