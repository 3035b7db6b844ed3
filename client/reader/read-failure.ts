/** Which failures of a read another attempt may mend, and how the others are told. */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import {
  errorTable,
  HighwaterError,
  isErrorCode,
  isUnknownTopicOrPartition,
} from '../../proto/model/errors.ts';
import { failureToError } from '../errors.ts';
import { leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import type { Session } from '../session.ts';
import { invalidRequest } from '../validation.ts';
import type { ReadFrom } from './core/replica-choice.ts';
import type { PartitionCursor } from './partition-cursor.ts';
import { askedOf, type PartitionReadsOptions } from './partition-reads-options.ts';

/**
 * What a broker says stays as it came until somebody is told: an error takes its stack, and a broker that refuses
 * does so for thousands of partitions at each attempt.
 */
export type ReadFailure = Failure | HighwaterError;

/** A partition that no broker hosts, though the metadata says so, is given up after this. */
const unknownMsMax = 10_000;

export function errorOf(failure: ReadFailure): HighwaterError {
  return failure instanceof HighwaterError ? failure : failureToError(failure);
}

export function isRetriable({ code }: ReadFailure): boolean {
  return isErrorCode(code) && errorTable[code].retriable;
}

/**
 * Replicas delete old records each for itself, and one that was read from may keep less than its leader.
 * Where there is a choice only the leader says that a place is not kept any more.
 */
export function mayBeKeptElsewhere(
  { connection, topic, partition }: PartitionCursor,
  error: ReadFailure,
  { readFrom, parts }: Pick<PartitionReadsOptions, 'readFrom' | 'parts'>,
): boolean {
  if (error.code !== 'OFFSET_OUT_OF_RANGE' || readFrom !== 'nearest') return false;
  const leader = leaderOf(parts.metadata.view, topic.topicId, partition);
  return connection !== undefined && connection.nodeId !== leader?.broker.nodeId;
}

/** True if another attempt, here or elsewhere, may succeed. */
export function isBearable(cursor: PartitionCursor, error: ReadFailure, nowMs: number): boolean {
  if (isRetriable(error) || error.code === 'CORRUPT_BATCH' || error.code === 'CLOSED') return true;
  // The metadata names this broker; it may not have heard of the partition yet.
  if (!isUnknownTopicOrPartition(error)) return false;
  return nowMs - (cursor.unknownSinceMs ?? nowMs) < unknownMsMax;
}

/** The error with the partition that it is about. */
export function withPlace(
  error: HighwaterError,
  { topic, partition }: Pick<PartitionCursor, 'topic' | 'partition'>,
  more: { readonly offsetEpoch?: number } = {},
): HighwaterError {
  const { divergedAt } = error.facts;
  // An operator often has only the text, and needs the offset to move a group there.
  const where = divergedAt === undefined ? '' : ` The histories part at offset ${divergedAt}.`;
  return new HighwaterError(error.code, `${topic.name}/${partition}: ${error.message}${where}`, {
    cause: error,
    outcome: error.outcome,
    facts: { ...error.facts, topic: topic.name, partition, ...more },
  });
}

/**
 * The user is told of a cut: later reads of the session start without what was lost. Not before, since lost
 * records may still be handed out, or the loop be left. What the session has of a later epoch is not lost with it.
 */
export function forgetLost(
  session: Session,
  cursors: readonly PartitionCursor[],
  { code, facts }: HighwaterError,
): void {
  const cursor = cursors.find(({ partition }) => String(partition) === facts['partition']);
  if (code !== 'POSITION_LOST' || cursor === undefined) return;
  // A start that is lost never became the place of its cursor.
  const { topic, partition, epoch = Number(facts['offsetEpoch'] ?? 0), tokenEpoch = 0 } = cursor;
  const keptTo = Number(facts['divergedAt'] ?? 0);
  const known = session.positionOf(topic.topicId, partition);
  if (known !== undefined && known.leaderEpoch <= Math.max(epoch, tokenEpoch))
    session.forget(topic.topicId, partition, keptTo);
}

/** Why there is nobody to ask any more: the topic is gone, the partition, or the replica that was named. */
export function whyGone(
  { topic, partition }: PartitionCursor,
  options: Pick<PartitionReadsOptions, 'readFrom' | 'level' | 'parts'>,
): HighwaterError | undefined {
  const known = options.parts.metadata.view.topicsById.get(topic.topicId);
  if (known === undefined) return new HighwaterError('UNKNOWN_TOPIC', `${topic.name} was deleted`);
  // One that the cursor's view of the topic lacks too has only just been added.
  if (partition >= known.partitions.length && partition < topic.partitions.length)
    return new HighwaterError('UNKNOWN_PARTITION', 'it was forgotten with a lost quorum');
  return missingReplica(known, [partition], askedOf(options));
}

/** A node that holds no replica would be waited for without end. */
export function missingReplica(
  topic: TopicView,
  partitions: readonly number[],
  readFrom: ReadFrom,
): HighwaterError | undefined {
  if (typeof readFrom !== 'number') return undefined;
  for (const partition of partitions) {
    const replicas = topic.partitions[partition]?.replicas ?? [];
    if (replicas.includes(readFrom)) continue;
    return invalidRequest(
      `${topic.name}/${partition} has no replica on node ${readFrom}; it has them on ${replicas.join(', ')}`,
    );
  }
  return undefined;
}
