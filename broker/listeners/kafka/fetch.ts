/** Translates Fetch. There are no fetch sessions: session ID 0 makes clients send full requests. */

import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import { maxFetchWaitMs } from '../../api/fetch/delayed-fetch.ts';
import {
  type PartitionData,
  type PartitionRead,
  partitionOverheadBytes,
} from '../../api/fetch/partition-reader.ts';
import { noTopicId } from '../../api/hosted-partitions.ts';
import type { RoutingApi } from '../../api/metadata/routing-api.ts';
import { fetchWithoutEmptyBatches } from './empty-batches.ts';
import { fetchError } from './errors.ts';
import { LeaderHints, lookupError, resultReader, toKnownEpoch, toTopicRef } from './partitions.ts';
import type { KafkaContext, KafkaPeer, KafkaRouter, Releasable } from './router.ts';

type Request = RequestOf<typeof fetchApi>;
type Response = ResponseOf<typeof fetchApi>;
type PartitionResponse = ElementOf<ElementOf<Response['responses']>['partitions']>;

interface PlannedRead extends PartitionRead {
  /** The follower that the client should read from instead. */
  readonly redirectTo?: NodeId | undefined;
  /**
   * Internal topics appear empty. Their records are not in the formats that Kafka's tools parse, and
   * an error would stop a consumer whose pattern matches them.
   */
  readonly isInternal?: boolean;
}

/** Clients ask for 50 MiB by default, which a few slow readers could use to fill the node's budget. */
const maxFetchBytes = 8 * 1024 * 1024;
const diskTimeoutMs = 30_000;
/** Each connection's latest read that returned records. */
const lastServed = new WeakMap<KafkaPeer, PartitionRead>();

export function registerFetch(router: KafkaRouter, api: BrokerApi): void {
  router.register(fetchApi, {
    releasesSignal: true,
    handle: (context, request) => fetch(api, context, request),
    timeoutMs: (request) => waitMs(request) + diskTimeoutMs,
    fail: (error, { topics }) => ({
      responses: topics.map(({ topic, topicId, partitions }) => ({
        topic,
        topicId,
        partitions: partitions.map(({ partition }) =>
          failedPartition(partition, fetchError(error).errorCode),
        ),
      })),
    }),
  });
}

function waitMs({ minBytes, maxWaitMs }: Request): number {
  return minBytes > 0 ? Math.min(Math.max(0, maxWaitMs), maxFetchWaitMs) : 0;
}

async function fetch(api: BrokerApi, context: KafkaContext, request: Request): Promise<Response> {
  if (request.sessionEpoch > 0) return { errorCode: kafkaErrors.FETCH_SESSION_ID_NOT_FOUND };
  const planned = planReads(api.routing, request);
  const reads = planned.filter(({ isInternal }) => !isInternal);
  if (reads.length === 0 && planned.length > 0) await api.fetch.idle(context, waitMs(request));
  const maxBytes = Math.min(Math.max(1, request.maxBytes), maxFetchBytes);
  const first = firstInTurn(reads, lastServed.get(context.peer));
  const partitions = rotate(reads, first);
  const borrowed: Releasable[] = [];
  const results = await fetchWithoutEmptyBatches(api.fetch, context, {
    partitions,
    // Only a client with a rack is ever sent to a follower. Any other has missed a leader change.
    level: request.rackId === '' ? 'leader' : 'any',
    onDenied: 'fail-partition',
    maxWaitMs: reads.some(({ redirectTo }) => redirectTo !== undefined) ? 0 : waitMs(request),
    minBytes: request.minBytes,
    maxBytes,
    maxResponseBytes: Math.max(1, request.maxBytes) + reads.length * partitionOverheadBytes,
    onBorrowed: (read) => borrowed.push(read),
  });
  context.peer.releaseAfterResponse(borrowed);
  const served = partitions[results.findLastIndex(({ batchBytes }) => batchBytes > 0)];
  if (served !== undefined) lastServed.set(context.peer, served);
  const nextRead = resultReader(planned);
  const nextResult = resultReader(rotate(results, -first));
  const hints = new LeaderHints(api.routing, context.listener);
  const responses = request.topics.map(({ topic, topicId, partitions }) => ({
    topic,
    topicId,
    partitions: partitions.map(() => {
      const read = nextRead();
      return read.isInternal
        ? emptyPartition(read, api.admission.topicDenial(context, 'read', read))
        : partitionResponse(read, nextResult(), hints);
    }),
  }));
  return { responses, nodeEndpoints: hints.endpoints() };
}

/**
 * A client that has consumed its last response continues after the partition that ended it. Some
 * clients never change their order, so a backlog in one partition would starve the later ones.
 */
function firstInTurn(reads: readonly PartitionRead[], last: PartitionRead | undefined): number {
  return (
    1 +
    reads.findIndex(
      ({ topic, topicId, partition, offset }) =>
        partition === last?.partition &&
        topic === last.topic &&
        topicId === last.topicId &&
        offset > last.offset,
    )
  );
}

function rotate<Item>(items: readonly Item[], first: number): readonly Item[] {
  if (first % items.length === 0) return items;
  return items.slice(first).concat(items.slice(0, first));
}

function planReads(
  routing: RoutingApi,
  { topics, rackId, isolationLevel }: Request,
): PlannedRead[] {
  const reads: PlannedRead[] = [];
  for (const { topic, topicId, partitions } of topics) {
    const ref = toTopicRef(topic, topicId);
    const isInternal = routing.isInternal(ref);
    for (const { partition, fetchOffset, currentLeaderEpoch, partitionMaxBytes } of partitions) {
      const read = {
        topic: ref.topic,
        topicId: ref.topicId,
        partition: partition as PartitionNumber,
        // A negative offset is below the log start, and fails as out of range.
        offset: fetchOffset as Offset,
        leaderEpoch: toKnownEpoch(currentLeaderEpoch),
        maxBytes: Math.max(1, partitionMaxBytes),
        readUncommitted: isolationLevel === 0,
        listsAborts: true,
      };
      const redirectTo = rackId === '' ? undefined : routing.nearbyFollower(read, rackId);
      if (redirectTo === undefined && !isInternal) reads.push(read);
      // An empty range is authorized and reports the partition's offsets, but reads nothing.
      else reads.push({ ...read, endOffset: read.offset, redirectTo, isInternal });
    }
  }
  return reads;
}

function partitionResponse(
  read: PlannedRead,
  data: PartitionData,
  hints: LeaderHints,
): PartitionResponse {
  const { partition, failure, highWatermark, logStartOffset } = data;
  // Clients discard records that come with an error. The next fetch will report it.
  if (failure !== undefined && data.batchBytes === 0) {
    const { errorCode } = lookupError(fetchError, failure, read.topicId !== noTopicId);
    return {
      currentLeader: hints.add(errorCode, failure),
      ...failedPartition(partition, errorCode),
    };
  }
  return {
    partitionIndex: partition,
    highWatermark,
    lastStableOffset: data.lastStableOffset,
    abortedTransactions: read.readUncommitted ? null : (data.aborted ?? []),
    logStartOffset,
    preferredReadReplica: read.redirectTo,
    records: data.batches,
  };
}

function emptyPartition(
  { partition }: PlannedRead,
  denial: Failure | undefined,
): PartitionResponse {
  if (denial !== undefined) return failedPartition(partition, fetchError(denial).errorCode);
  return { partitionIndex: partition, highWatermark: 0, lastStableOffset: 0, logStartOffset: 0 };
}

function failedPartition(partitionIndex: number, errorCode: number): PartitionResponse {
  return { partitionIndex, errorCode, highWatermark: -1 };
}
