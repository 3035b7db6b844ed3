/** Translates ListOffsets and OffsetForLeaderEpoch. */

import { listOffsetsApi, offsetForLeaderEpochApi } from '../../../proto/kafka/messages/records.ts';
import type { RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure } from '../../../proto/model/failure.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { OffsetQuery, OffsetResult } from '../../api/fetch/offsets-api.ts';
import { fetchError } from './errors.ts';
import { resultReader, toKnownEpoch, toPartitionRef, toTopicRef } from './partitions.ts';
import type { KafkaRouter } from './router.ts';

type ListRequest = RequestOf<typeof listOffsetsApi>;
type EpochRequest = RequestOf<typeof offsetForLeaderEpochApi>;
type NextResult = () => Pick<OffsetResult, 'failure' | 'position' | 'timestamp'>;

/** The meanings of negative timestamps. */
const specialTargets = new Map<number, OffsetQuery['target']>([
  [-1, 'latest'],
  [-2, 'earliest'],
  [-3, 'max-timestamp'],
  [-4, 'earliest-local'],
  [-5, 'last-uploaded'],
  [-6, 'first-not-uploaded'],
]);
/** Stands in for any other negative timestamp. No record matches it. */
const noRecord = Number.MAX_SAFE_INTEGER;
/** The replica ID with which Kafka's tools ask a follower for its offsets. */
const debuggingReplicaId = -2;

export function registerLogOffsets(router: KafkaRouter, { offsets, routing }: BrokerApi): void {
  router.register(listOffsetsApi, {
    async handle(context, request) {
      const level = request.replicaId === debuggingReplicaId ? 'any' : 'leader';
      const queries = listQueries(request);
      const nextQuery = resultReader(queries);
      const nextResult = resultReader(await offsets.list(context, queries, level));
      return listResponse(request, () => {
        const [query, result] = [nextQuery(), nextResult()];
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

function listQueries({ topics, isolationLevel }: ListRequest): OffsetQuery[] {
  return topics.flatMap(({ name, partitions }) =>
    partitions.map(({ partitionIndex, currentLeaderEpoch, timestamp }) => ({
      leaderEpoch: toKnownEpoch(currentLeaderEpoch),
      readUncommitted: isolationLevel === 0,
      target: timestamp >= 0 ? timestamp : (specialTargets.get(timestamp) ?? noRecord),
      ...toPartitionRef(toTopicRef(name), partitionIndex),
    })),
  );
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
