/**
 * Certainty in stages: how far a write that was acknowledged has been stored since. The leader is asked;
 * where the log of a later one does not hold the records, that is said (LEADERSHIP_LOST), never guessed.
 */
import {
  type AwaitStoredResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { ClientContext } from '../client-context.ts';
import { finalError, isDenial } from '../errors.ts';
import { addressOf, leaderOf } from '../metadata/cluster-view.ts';
import {
  formatValue,
  invalidRequest,
  validateChoice,
  validateCount,
  validateOptions,
} from '../validation.ts';
import { sleep, throwIfAborted } from '../waiting.ts';
import { noLeader } from './obstacles.ts';

/** Everything of a partition below an offset, as written under one leader epoch. */
export interface WrittenPlace {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

/** A level, or a number of replicas. */
export type WantedLevel = { readonly acks: Acks } | { readonly replicas: number };

/** How far it came. */
export interface StoredLevel {
  readonly isReached: boolean;
  /** Nodes that have stored it, as the leader said last; none if it never answered. */
  readonly storedBy: readonly number[];
  /** 0 if the leader never answered. */
  readonly isrSize: number;
}

export interface StoredLimits {
  /** 30 s by default. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

/** How long a level is waited for unless said. */
export const storedMsDefault = 30_000;
const attemptMsMax = 5_000;
const backoff = { minMs: 20, maxMs: 500 };

/** Refuses what no wait can end for. */
export function checkWanted(wanted: WantedLevel, limits: StoredLimits): void {
  const { timeoutMs = storedMsDefault } = validateOptions(limits, 'limits');
  validateOptions(wanted, 'level');
  if ('replicas' in wanted) validateCount(wanted.replicas, 1, 'replicas');
  else validateChoice(wanted.acks, acksLevels, 'acks');
  if (typeof timeoutMs !== 'number' || Number.isNaN(timeoutMs))
    throw invalidRequest(`timeoutMs ${formatValue(timeoutMs)}: expected a number`);
}

/** Waits until the level is reached or the time is over, and says how far it came. */
export async function awaitStoredLevel(
  parts: ClientContext,
  place: WrittenPlace,
  wanted: WantedLevel,
  limits: StoredLimits = {},
): Promise<StoredLevel> {
  checkWanted(wanted, limits);
  try {
    return await askUntilReached(parts, place, wanted, limits);
  } catch (caught) {
    throw ofRecords(HighwaterError.from(caught));
  }
}

async function askUntilReached(
  parts: ClientContext,
  place: WrittenPlace,
  wanted: WantedLevel,
  limits: StoredLimits,
): Promise<StoredLevel> {
  const { clock, random } = parts.runtime;
  const deadlineMs = clock.now() + (limits.timeoutMs ?? storedMsDefault);
  let last: StoredLevel = { isReached: false, storedBy: [], isrSize: 0 };
  for (let failures = 1; ; failures++) {
    throwIfAborted(limits.signal);
    const leftMs = Math.max(1, deadlineMs - clock.now());
    try {
      const answer = await askLeader(parts, place, wanted, {
        waitMs: Math.min(leftMs, attemptMsMax),
        signal: limits.signal,
      });
      last = { isReached: answer.reached, storedBy: answer.storedBy, isrSize: answer.isrSize };
      failures = 0;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (!error.retriable || error.code === 'LEADERSHIP_LOST') throw error;
      parts.metadata.requestUpdate();
    }
    if (last.isReached || clock.now() >= deadlineMs) return last;
    if (failures === 0) continue;
    const waitMs = Math.min(backoffDelayMs(random, failures, backoff), deadlineMs - clock.now());
    await sleep(clock, Math.max(0, waitMs), limits.signal);
  }
}

/** A question that fails has not undone the records: told `not-written`, their sender would write them again. */
function ofRecords(error: HighwaterError): HighwaterError {
  const { code, message, facts } = error;
  if (!isDenial(error)) return finalError(true, error);
  return new HighwaterError(code, `${message}: how far the records are stored cannot be asked`, {
    cause: error,
    outcome: 'maybe-written',
    facts,
  });
}

function askLeader(
  parts: ClientContext,
  place: WrittenPlace,
  wanted: WantedLevel,
  { waitMs, signal }: { readonly waitMs: number; readonly signal: AbortSignal | undefined },
): Promise<AwaitStoredResponse> {
  const { topicId, partition, offset, leaderEpoch } = place;
  const { view } = parts.metadata;
  if (!view.topicsById.has(topicId))
    throw new HighwaterError('UNKNOWN_TOPIC', 'the topic was deleted, and the record with it');
  const leader = leaderOf(view, topicId, partition);
  if (leader === undefined) throw noLeader();
  return parts.channels.call(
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
    { deadlineMs: waitMs + 1_000, ...(signal === undefined ? {} : { signal }) },
  );
}
