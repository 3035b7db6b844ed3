/** Translates ListOffsets and OffsetForLeaderEpoch. */

import { listOffsetsApi, offsetForLeaderEpochApi } from '../../../proto/kafka/messages/records.ts';
import type { RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { OffsetQuery, OffsetResult } from '../../api/fetch/offsets-api.ts';
import { fetchError } from './errors.ts';
import { resultReader, toKnownEpoch, toPartitionRef, toTopicRef } from './partitions.ts';
import type { KafkaRouter } from './router.ts';

type ListRequest = RequestOf<typeof listOffsetsApi>;
type EpochRequest = RequestOf<typeof offsetForLeaderEpochApi>;
type ListQuery = OffsetQuery & { failure?: Failure };
type NextResult = () => Pick<OffsetResult, 'failure' | 'position' | 'timestamp'>;

/** The meanings of negative timestamps, and the versions that introduced them. */
const specialTargets = new Map<number, { target: OffsetQuery['target']; since: number }>([
  [-1, { target: 'latest', since: 0 }],
  [-2, { target: 'earliest', since: 0 }],
  [-3, { target: 'max-timestamp', since: 7 }],
  [-4, { target: 'earliest-local', since: 8 }],
  [-5, { target: 'last-uploaded', since: 9 }],
  [-6, { target: 'first-not-uploaded', since: 11 }],
]);
/** The replica ID with which Kafka's tools ask a follower for its offsets. */
const debuggingReplicaId = -2;

export function registerLogOffsets(router: KafkaRouter, { offsets, routing }: BrokerApi): void {
  router.register(listOffsetsApi, {
    async handle(context, request) {
      const level = request.replicaId === debuggingReplicaId ? 'any' : 'leader';
      const queries = listQueries(request, context.version);
      const valid = queries.filter(({ failure }) => failure === undefined);
      const nextQuery = resultReader(queries);
      const nextResult = resultReader(await offsets.list(context, valid, level));
      return listResponse(request, () => {
        const query = nextQuery();
        if (query.failure !== undefined) return query;
        const result = nextResult();
        return result.failure === undefined && routing.isInternal(query)
          ? inEmptyLog(query)
          : result;
      });
    },
    fail: (error, request) => listResponse(request, alwaysFailing(error)),
  });
  router.register(offsetForLeaderEpochApi, {
    handle: async (context, request) =>
      epochResponse(
        request,
        resultReader(await offsets.list(context, epochQueries(request), 'leader')),
      ),
    fail: (error, request) => epochResponse(request, alwaysFailing(error)),
  });
}

/** The result for an internal topic, which Fetch presents as empty. */
function inEmptyLog({ target }: OffsetQuery): ReturnType<NextResult> {
  const isBound = target === 'earliest' || target === 'earliest-local' || target === 'latest';
  return isBound ? { position: { offset: offset(0), leaderEpoch: leaderEpoch(0) } } : {};
}

function alwaysFailing(error: HighwaterError): NextResult {
  const failure = errorToFailure(error);
  return () => ({ failure });
}

/** A query with a failure is invalid, and is not run. */
function listQueries({ topics, isolationLevel }: ListRequest, version: number): ListQuery[] {
  const byTopic = new Map<string, Map<number, ListQuery>>();
  return topics.flatMap(({ name, partitions }) => {
    const listed = byTopic.getOrInsert(name, new Map());
    return partitions.map(({ partitionIndex, currentLeaderEpoch, timestamp }) => {
      const earlier = listed.get(partitionIndex);
      if (earlier !== undefined) {
        earlier.failure = createFailure('INVALID_REQUEST');
        return earlier;
      }
      const special = specialTargets.get(timestamp);
      const isSupported = timestamp >= 0 || (special !== undefined && version >= special.since);
      const query = {
        leaderEpoch: toKnownEpoch(currentLeaderEpoch),
        readUncommitted: isolationLevel === 0,
        target: special?.target ?? timestamp,
        ...(!isSupported && { failure: createFailure('UNSUPPORTED_VERSION') }),
        ...toPartitionRef(toTopicRef(name), partitionIndex),
      };
      listed.set(partitionIndex, query);
      return query;
    });
  });
}

function listResponse(
  { topics }: ListRequest,
  nextResult: NextResult,
): ResponseOf<typeof listOffsetsApi> {
  return {
    topics: topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => {
        const { failure, position, timestamp } = nextResult();
        if (failure !== undefined) return { partitionIndex, ...fetchError(failure) };
        return {
          partitionIndex,
          timestamp,
          offset: position?.offset,
          leaderEpoch: position?.leaderEpoch || -1,
        };
      }),
    })),
  };
}

function epochQueries({ topics }: EpochRequest): OffsetQuery[] {
  return topics.flatMap(({ topic, partitions }) =>
    partitions.map((query) => ({
      leaderEpoch: toKnownEpoch(query.currentLeaderEpoch),
      target: { endOfEpoch: leaderEpoch(Math.max(0, query.leaderEpoch)) },
      ...toPartitionRef(toTopicRef(topic), query.partition),
    })),
  );
}

function epochResponse(
  { topics }: EpochRequest,
  nextResult: NextResult,
): ResponseOf<typeof offsetForLeaderEpochApi> {
  return {
    topics: topics.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.map(({ partition, leaderEpoch: asked }) => {
        const { failure, position } = nextResult();
        if (failure !== undefined) return { partition, ...fetchError(failure) };
        if (position === undefined || asked < 0) return { partition };
        return { partition, leaderEpoch: position.leaderEpoch, endOffset: position.offset };
      }),
    })),
  };
}
