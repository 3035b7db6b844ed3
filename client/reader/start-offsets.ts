/** From words (earliest, latest, a time, the last n) to offsets: the leader of each partition is asked. */
import type { Failure, Position } from '../../proto/generated/highwater/v1/common.ts';
import type { OffsetQuery } from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError, isUnknownTopicOrPartition } from '../../proto/model/errors.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { ClientContext } from '../client-context.ts';
import { addressOf, leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import { validateCount, validateOffset, validatePartition } from '../validation.ts';
import type { OffsetLevel } from './offset-questions.ts';
import { errorOf, isRetriable, type ReadFailure } from './read-failure.ts';

/** Where to begin. A timestamp finds the first record of that time or later. */
export type ReadStart =
  | 'earliest'
  | 'latest'
  | { readonly offset: bigint; readonly leaderEpoch?: number }
  | { readonly timestamp: number }
  | { readonly last: number };

/** Where to end: before an offset, or at what is the end when reading begins. */
export type ReadEnd = 'latest' | { readonly offset: bigint };

/** A place to read from. */
export interface StartPlace {
  readonly offset: Offset;
  /**
   * No earlier than that of the record before it, and begun when the place was told: so a cut below the place is
   * noticed also by who has read nothing yet. Undefined where nobody said.
   */
  readonly epoch: LeaderEpoch | undefined;
  /** Only records from the first one of this time on were asked for; the batch at the offset holds it. */
  readonly sinceMs?: number;
}

type Question = NonNullable<OffsetQuery['at']>;

/** What a leader says, or why it does not. */
interface Answer {
  readonly position?: Position | undefined;
  readonly failure?: ReadFailure | undefined;
}

type Attempt = (address: string) => Promise<Answer>;

const timeoutMs = 30_000;
const earliest: Question = { kind: 'earliest', value: true };
const latest: Question = { kind: 'latest', value: true };

/** One partition of a topic, for questions about its offsets. */
export interface OffsetTarget {
  readonly context: ClientContext;
  readonly topic: TopicView;
  readonly partition: PartitionNumber;
  readonly signal: AbortSignal;
  /** `leader` unless said. */
  readonly level?: OffsetLevel;
  /** Until when the leader is asked; for 30 s unless said. */
  readonly deadlineMs?: number;
}

/** The partition that was asked for, or all of the topic's. */
export function selectPartitions(
  topic: TopicView,
  partition: number | undefined,
): readonly number[] {
  if (partition === undefined) return topic.partitions.map((_, index) => index);
  if (validatePartition(partition) < topic.partitions.length) return [partition];
  throw new HighwaterError(
    'UNKNOWN_PARTITION',
    `${topic.name} has partitions 0 to ${topic.partitions.length - 1}, not ${partition}`,
  );
}

/** The offset where reading begins. */
export async function resolveStart(target: OffsetTarget, from: ReadStart): Promise<StartPlace> {
  if (from === 'earliest') return ask(target, earliest);
  if (from === 'latest') return ask(target, latest);
  if ('offset' in from) {
    const at = validateOffset(from.offset);
    if (from.leaderEpoch === undefined) return { offset: at, epoch: undefined };
    const epoch = validateCount(from.leaderEpoch, 0, 'leaderEpoch') as LeaderEpoch;
    await checkHasBegun(target, epoch);
    return { offset: at, epoch };
  }
  if ('timestamp' in from) {
    const at = checkedCount0(from.timestamp, 'timestamp');
    // The end comes first: what is written between the two answers is of that time too.
    const end = await ask(target, latest);
    const found = await askOnce(target, { kind: 'timestamp', value: at });
    return { ...(found ?? end), sinceMs: at };
  }
  const count = checkedCount0(from.last, 'last');
  const [first, end] = await Promise.all([ask(target, earliest), ask(target, latest)]);
  return { offset: offset(Math.max(first.offset, end.offset - count)), epoch: end.epoch };
}

/** A place in an epoch that is still to come was found in another topic of that name, which is deleted. */
async function checkHasBegun(
  { context: parts, topic, partition, signal, deadlineMs }: OffsetTarget,
  epoch: LeaderEpoch,
): Promise<void> {
  const left =
    deadlineMs === undefined ? {} : { timeoutMs: deadlineMs - parts.runtime.clock.now() };
  const hasBegun = (): boolean => {
    const found = parts.metadata.view.topicsById.get(topic.topicId)?.partitions[partition];
    return found === undefined || epoch <= found.leaderEpoch;
  };
  if (!hasBegun()) await parts.calls.catchUp({ signal, ...left });
  if (hasBegun()) return;
  const text = `${topic.name}/${partition} has had no leader epoch ${epoch}: the place is of an earlier topic of that name`;
  throw new HighwaterError('POSITION_LOST', text, { facts: { divergedAt: 0 } });
}

/** The same for a place that is read from later: an offset that is not there is refused at once. */
export async function resolveStartInRange(
  target: OffsetTarget,
  from: ReadStart,
): Promise<StartPlace> {
  const place = await resolveStart(target, from);
  if (typeof from === 'string' || !('offset' in from)) return place;
  const [first, told] = await Promise.all([ask(target, earliest), ask(target, latest)]);
  const end = await provedIfBefore(target, told, place);
  if (place.offset >= first.offset && place.offset <= end.offset) return place;
  throw new HighwaterError(
    'OFFSET_OUT_OF_RANGE',
    `${target.topic.name}/${target.partition} can be read from ${first.offset} to ${end.offset}, not from ${place.offset}`,
  );
}

/**
 * The end by which a place may be refused. A leader that was replaced and has not heard tells one of the past,
 * so where that lies before the place it is asked for again, of a leader that proves itself.
 */
export async function provedIfBefore(
  target: OffsetTarget,
  end: StartPlace,
  place: StartPlace,
): Promise<StartPlace> {
  if (place.offset <= end.offset || target.level === 'linearizable') return end;
  return ask({ ...target, level: 'linearizable' }, latest);
}

async function ask(target: OffsetTarget, question: Question): Promise<StartPlace> {
  const found = await askOnce(target, question);
  if (found === undefined) throw new HighwaterError('INTERNAL', 'an answer without a position');
  return found;
}

/** Undefined: no record matches. */
async function askOnce(target: OffsetTarget, question: Question): Promise<StartPlace | undefined> {
  const { context: parts, topic, partition, signal, level = 'leader' } = target;
  const query = { topicId: topic.topicId, topic: '', partition, at: question };
  const { position } = await askUntilAnswered(target, (address) =>
    parts.offsets.query(address, query, { level, signal }),
  );
  return position === undefined ? undefined : placeAt(position);
}

/** Asks the leader, whoever that is by then, until it answers. */
export async function askUntilAnswered(target: OffsetTarget, attempt: Attempt): Promise<Answer> {
  const { context: parts, topic, partition, signal } = target;
  const { clock } = parts.runtime;
  const { deadlineMs = clock.now() + timeoutMs } = target;
  let last: ReadFailure | undefined;
  for (let failures = 1; clock.now() < deadlineMs; failures++) {
    const answer = await askLeader(target, attempt);
    if (answer.failure === undefined) return answer;
    last = answer.failure;
    if (!parts.metadata.view.topicsById.has(topic.topicId))
      throw new HighwaterError('UNKNOWN_TOPIC', `${topic.name} was deleted`, {
        cause: errorOf(last),
      });
    // A broker that has not heard of the topic, or does not host the partition yet or any more, is no final answer.
    if (!isRetriable(last) && !isUnknownTopicOrPartition(last)) throw errorOf(last);
    parts.metadata.requestUpdate();
    await parts.offsets.backOff(failures, signal);
  }
  if (last !== undefined) throw errorOf(last);
  throw new HighwaterError('DEADLINE_EXCEEDED', `no answer from ${topic.name}/${partition}`);
}

async function askLeader(
  { context: parts, topic, partition }: OffsetTarget,
  attempt: Attempt,
): Promise<Answer> {
  const leader = leaderOf(parts.metadata.view, topic.topicId, partition);
  if (leader === undefined) return { failure: noLeader(topic, partition) };
  try {
    return await attempt(addressOf(leader.broker));
  } catch (caught) {
    return { failure: HighwaterError.from(caught) };
  }
}

function noLeader({ name }: TopicView, partition: number): Failure {
  const message = `${name}/${partition} has no leader`;
  return { code: 'LEADER_NOT_AVAILABLE', message, maybeWritten: false, facts: new Map() };
}

/** The place of a position, whose epoch is 0 where it is not known. */
export function placeAt({ offset: at, leaderEpoch }: Position): StartPlace {
  return { offset: at, epoch: leaderEpoch > 0 ? leaderEpoch : undefined };
}

function checkedCount0(value: number, what: string): number {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new HighwaterError('INVALID_REQUEST', `${what} ${value}: expected a whole number from 0`);
  return value;
}
