/** OffsetCommit, OffsetFetch and OffsetDelete, on the same offsets that native groups use. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import {
  offsetCommitApi,
  offsetDeleteApi,
  offsetFetchApi,
} from '../../../proto/kafka/messages/groups.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import { partitionNumber, type TopicRef } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import {
  type CommitResult,
  type GroupApi,
  type GroupOffset,
  maxOffsetMetadataLength,
} from '../../api/group/group-api.ts';
import type { TopicPartitions } from '../../api/group/topic-partitions.ts';
import { noTopicId } from '../../api/hosted-partitions.ts';
import { commitError, groupError } from './errors.ts';
import { lookupError, toPartitionRef, toTopicRef } from './partitions.ts';
import { servePerKey } from './per-key.ts';
import type { KafkaContext, KafkaRouter } from './router.ts';

type CommitTopic = ElementOf<RequestOf<typeof offsetCommitApi>['topics']>;
type CommitPartition = ElementOf<CommitTopic['partitions']>;
type FetchedGroup = ElementOf<ResponseOf<typeof offsetFetchApi>['groups']>;

interface NamedTopic {
  readonly name: string;
  readonly topicId?: string;
}

interface GroupQuery {
  readonly groupId: string;
  readonly memberEpoch?: number;
  /** Null selects every committed offset. */
  readonly topics:
    | readonly (NamedTopic & { readonly partitionIndexes: readonly number[] })[]
    | null;
}

const firstBatchedFetchVersion = 8;
const firstMemberFetchVersion = 9;
/**
 * The offset of an unstable partition, which librdkafka reads as "fetch the committed offset". If its
 * assignment changed during the request, it would take -1 to mean none, and reset its position.
 */
const unstableOffset = -1_000;
const coordinatorErrors = new Set<number>([
  kafkaErrors.NOT_COORDINATOR,
  kafkaErrors.COORDINATOR_NOT_AVAILABLE,
  kafkaErrors.COORDINATOR_LOAD_IN_PROGRESS,
]);

export function registerGroupOffsets(router: KafkaRouter, { groups }: BrokerApi): void {
  router.register(offsetCommitApi, {
    handle: (context, request) =>
      commitTopics(request.topics, (offsets) =>
        groups.commitOffsets(context, {
          group: request.groupId,
          memberId: request.memberId,
          instanceId: request.groupInstanceId ?? '',
          generation: request.generationIdOrMemberEpoch,
          connectedMs: context.peer.openedAtMs,
          retentionMs: request.retentionTimeMs > 0 ? request.retentionTimeMs : undefined,
          offsets,
        }),
      ),
    fail(error, { topics }, { peer }) {
      if (error.code === 'STALE_CONNECTION') peer.close(error.message);
      const { errorCode } = commitError(error);
      return withErrorCodes(topics, () => errorCode);
    },
  });
  router.register(offsetFetchApi, {
    async handle(context, request) {
      const queries = new Map(queriesOf(request, context).map((query) => [query.groupId, query]));
      const queryOf = (groupId: string): GroupQuery => queries.get(groupId) ?? request;
      const results = await servePerKey(
        context,
        queries.keys(),
        (groupId) => fetchGroup(groups, context, queryOf(groupId), request.requireStable),
        (groupId, error) => failedGroup(queryOf(groupId), error, knowsUnstable(request, context)),
      );
      return { ...results[0], groups: results };
    },
    fail(error, request, context) {
      const results = queriesOf(request, context).map((query) =>
        failedGroup(query, error, knowsUnstable(request, context)),
      );
      return { ...results[0], groups: results };
    },
  });
  router.register(offsetDeleteApi, {
    async handle(context, { groupId, topics }) {
      const refs = topics.flatMap(({ name, partitions }) =>
        partitions.map(({ partitionIndex }) => toPartitionRef(toTopicRef(name), partitionIndex)),
      );
      const failures = await groups.deleteOffsets(context, groupId, refs);
      let next = 0;
      return withErrorCodes(topics, (topic) => partitionErrorCode(topic, failures[next++]));
    },
    fail: groupError,
  });
}

/** Leaves out negative partition numbers, which cannot exist. */
export function toTopicPartitions(topic: TopicRef, indexes: readonly number[]): TopicPartitions {
  return { ...topic, partitions: indexes.filter((index) => index >= 0).map(partitionNumber) };
}

/** Translates the topics of a commit request for `commit`, and its results back. */
export async function commitTopics(
  topics: readonly (NamedTopic & Pick<CommitTopic, 'partitions'>)[],
  commit: (offsets: GroupOffset[]) => Promise<readonly CommitResult[]>,
) {
  const fits = ({ committedMetadata }: CommitPartition): boolean =>
    (committedMetadata ?? '').length <= maxOffsetMetadataLength;
  const results = await commit(
    topics.flatMap(({ name, topicId, partitions }) =>
      partitions
        .filter(fits)
        .map((partition) => toGroupOffset(toTopicRef(name, topicId), partition)),
    ),
  );
  let next = 0;
  return withErrorCodes(topics, (topic, partition) =>
    fits(partition)
      ? partitionErrorCode(topic, results[next++]?.failure)
      : kafkaErrors.OFFSET_METADATA_TOO_LARGE,
  );
}

function toGroupOffset(topic: TopicRef, partition: CommitPartition): GroupOffset {
  const { partitionIndex, committedOffset, committedLeaderEpoch, committedMetadata } = partition;
  return {
    position: {
      offset: offset(Math.max(0, committedOffset)),
      leaderEpoch: leaderEpoch(Math.max(0, committedLeaderEpoch)),
    },
    metadata: committedMetadata ?? '',
    negativeOffset: committedOffset < 0 ? committedOffset : undefined,
    ...toPartitionRef(topic, partitionIndex),
  };
}

/** Builds a response that mirrors the request's topics, visiting the partitions in order. */
export function withErrorCodes<Partition extends { readonly partitionIndex: number }>(
  topics: readonly (NamedTopic & { readonly partitions: readonly Partition[] })[],
  errorCodeOf: (topic: NamedTopic, partition: Partition) => number,
) {
  return {
    topics: topics.map((topic) => ({
      ...topic,
      partitions: topic.partitions.map((partition) => ({
        partitionIndex: partition.partitionIndex,
        errorCode: errorCodeOf(topic, partition),
      })),
    })),
  };
}

function partitionErrorCode({ name }: NamedTopic, failure: Failure | undefined): number {
  if (failure === undefined) return kafkaErrors.NONE;
  // To Kafka, a commit from outside a live group comes from an unknown member.
  if (failure.code === 'GROUP_NOT_EMPTY') return kafkaErrors.UNKNOWN_MEMBER_ID;
  return lookupError(groupError, failure, name === '').errorCode;
}

function queriesOf(
  request: RequestOf<typeof offsetFetchApi>,
  { version }: KafkaContext,
): readonly GroupQuery[] {
  return version < firstBatchedFetchVersion ? [request] : request.groups;
}

/**
 * Reports a member epoch that the group has not reached as stale. The group may have been deleted
 * and recreated, and NOT_COORDINATOR would then send the client back to this broker for ever.
 */
function rejectUnknownEpoch(error: unknown): never {
  const { code, message, details } = HighwaterError.from(error);
  throw code === 'NOT_COORDINATOR' && 'generation' in details
    ? new HighwaterError('STALE_MEMBER_EPOCH', message)
    : error;
}

async function fetchGroup(
  groups: GroupApi,
  context: KafkaContext,
  query: GroupQuery,
  requireStable: boolean,
): Promise<FetchedGroup> {
  const { groupId, memberEpoch = 0 } = query;
  const requested = query.topics?.map((topic) => {
    const ref = toTopicRef(topic.name, topic.topicId);
    const failure = groups.checkTopic(context, 'describe', ref);
    // An unknown topic ID is an error, but an unknown name just has no offsets.
    const isUnknownName = failure?.code === 'UNKNOWN_TOPIC' && ref.topicId === noTopicId;
    return { ...topic, ref, failure: isUnknownName ? undefined : failure };
  });
  const offsets = await groups
    .fetchOffsets(context, {
      group: groupId,
      partitions: requested?.flatMap(({ ref, failure, partitionIndexes }) =>
        failure ? [] : toTopicPartitions(ref, partitionIndexes),
      ),
      generation: memberEpoch,
      requireStable,
    })
    .catch(rejectUnknownEpoch);
  const byTopic = new Map<string, Map<number, GroupOffset>>();
  const isById = requested === undefined || requested[0]?.name === '';
  // Offsets of deleted topics have no name.
  for (const entry of offsets.filter(({ topic }) => topic !== '')) {
    const key = isById ? entry.topicId : entry.topic;
    byTopic.set(
      key,
      (byTopic.get(key) ?? new Map<number, GroupOffset>()).set(entry.partition, entry),
    );
  }
  if (requested === undefined) {
    const topics = Array.from(byTopic, ([topicId, found]) => {
      const entries = [...found.values()];
      return {
        topicId,
        name: entries[0]?.topic,
        partitions: entries.map((entry) =>
          fetchedPartition(entry.partition, kafkaErrors.NONE, entry),
        ),
      };
    });
    return { groupId, topics };
  }
  const served = new Set<GroupOffset>();
  const topics = requested.map(({ ref, failure, partitionIndexes, ...topic }) => ({
    ...topic,
    partitions: partitionIndexes.flatMap((index) => {
      const entry = byTopic.get(isById ? ref.topicId : ref.topic)?.get(index);
      // Repeating a partition costs a client four bytes, and would cost the response its metadata.
      if (entry !== undefined && served.has(entry)) return [];
      if (entry !== undefined) served.add(entry);
      return fetchedPartition(index, partitionErrorCode(topic, failure), entry);
    }),
  }));
  return { groupId, topics };
}

/** Whether the client can be expected to handle UNSTABLE_OFFSET_COMMIT. */
function knowsUnstable(
  { requireStable }: RequestOf<typeof offsetFetchApi>,
  { version }: KafkaContext,
): boolean {
  return requireStable || version >= firstMemberFetchVersion;
}

/**
 * Reports an error for the group and for each partition, because version 1 has only the latter.
 *
 * After a coordinator error, librdkafka finds the new coordinator but never asks it, so the member
 * would not read these partitions. It does ask again if a partition is unstable. Other clients stop
 * at the group's error.
 */
function failedGroup(
  { groupId, topics }: GroupQuery,
  error: HighwaterError,
  mayBeUnstable: boolean,
): FetchedGroup {
  const { errorCode } = groupError(error);
  const partitionCode =
    mayBeUnstable && coordinatorErrors.has(errorCode)
      ? kafkaErrors.UNSTABLE_OFFSET_COMMIT
      : errorCode;
  return {
    groupId,
    errorCode,
    topics: topics?.map((topic) => ({
      ...topic,
      partitions: topic.partitionIndexes.map((index) => fetchedPartition(index, partitionCode)),
    })),
  };
}

function fetchedPartition(partitionIndex: number, code: number, entry?: GroupOffset) {
  const errorCode = entry?.isUnstable ? kafkaErrors.UNSTABLE_OFFSET_COMMIT : code;
  const noOffset = errorCode === kafkaErrors.UNSTABLE_OFFSET_COMMIT ? unstableOffset : -1;
  return {
    partitionIndex,
    errorCode,
    committedOffset: entry?.negativeOffset ?? entry?.position?.offset ?? noOffset,
    // The unknown epoch is 0 here, and -1 in Kafka.
    committedLeaderEpoch: entry?.position?.leaderEpoch || -1,
    metadata: entry?.metadata ?? '',
  };
}
