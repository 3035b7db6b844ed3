/** Errors of fetches and offset lookups. */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import { errorTable, HighwaterError, isErrorCode } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';
import { invalidRequest } from '../validation.ts';
import type { ReadFrom } from './core/replica-choice.ts';
import type { PartitionCursor } from './partition-cursor.ts';

/**
 * Wire failures become errors only when they are reported. A broker may reject thousands of
 * partitions per attempt, and each error would capture a stack trace.
 */
export type ReadFailure = Failure | HighwaterError;

export function toError(failure: ReadFailure): HighwaterError {
  return failure instanceof HighwaterError ? failure : failureToError(failure);
}

export function isRetriable({ code }: ReadFailure): boolean {
  return isErrorCode(code) && errorTable[code].retriable;
}

/** Adds the partition to an error's message and details. */
export function withPartition(
  error: HighwaterError,
  { topic, partition }: Pick<PartitionCursor, 'topic' | 'partition'>,
  extraDetails: { readonly offsetEpoch?: number } = {},
): HighwaterError {
  const { divergedAt } = error.details;
  // Operators often see only the message, and need this offset to reset a group.
  const where = divergedAt === undefined ? '' : ` The log diverged at offset ${divergedAt}.`;
  return new HighwaterError(error.code, `${topic.name}/${partition}: ${error.message}${where}`, {
    cause: error,
    outcome: error.outcome,
    details: { ...error.details, topic: topic.name, partition, ...extraDetails },
  });
}

/** Returns an error if the topic, the partition or the requested replica no longer exists. */
export function findRemovalError(
  { topic, partition }: PartitionCursor,
  view: ClusterView,
  readFrom: ReadFrom,
): HighwaterError | undefined {
  const known = view.topicsById.get(topic.topicId);
  if (known === undefined)
    return new HighwaterError(
      'UNKNOWN_TOPIC',
      `topic "${topic.name}" was deleted, or access to it was revoked`,
    );
  // If the cursor's own view lacks the partition too, it was just added rather than dropped.
  if (partition >= known.partitions.length && partition < topic.partitions.length)
    return new HighwaterError(
      'UNKNOWN_PARTITION',
      `partition ${topic.name}/${partition} no longer exists after recovery from a lost controller quorum`,
    );
  return findMissingReplicaError(known, [partition], readFrom);
}

/** Returns an error if `readFrom` names a node without a replica, which would block forever. */
export function findMissingReplicaError(
  topic: TopicView,
  partitions: readonly number[],
  readFrom: ReadFrom,
): HighwaterError | undefined {
  if (typeof readFrom !== 'number') return undefined;
  for (const partition of partitions) {
    const replicas = topic.partitions[partition]?.replicas ?? [];
    if (replicas.includes(readFrom)) continue;
    return invalidRequest(
      `${topic.name}/${partition} has no replica on node ${readFrom}; its replicas are on ${replicas.join(', ')}`,
    );
  }
  return undefined;
}
