/** Translates Fetch. Only the partitions of the client's session that may have changed are read. */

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
import {
  fetchEpochs,
  isFullFetch,
  recordResult,
  type SessionPartition,
} from './core/fetch-session.ts';
import { fetchWithoutEmptyBatches } from './empty-batches.ts';
import { fetchError } from './errors.ts';
import { FetchSessions, type SessionTurn } from './fetch-sessions.ts';
import { LeaderHints, lookupError, resultReader, toKnownEpoch, toTopicRef } from './partitions.ts';
import type { KafkaContext, KafkaRouter, Releasable } from './router.ts';

type Request = RequestOf<typeof fetchApi>;
type Response = ResponseOf<typeof fetchApi>;
type TopicResponse = ElementOf<Response['responses']>;
type PartitionResponse = ElementOf<TopicResponse['partitions']>;

interface PlannedRead extends PartitionRead {
  readonly entry: SessionPartition;
  /** The follower that the client should read from instead. */
  readonly redirectTo?: NodeId | undefined;
}

/** Clients ask for 50 MiB by default, which a few slow readers could use to fill the node's budget. */
const maxFetchBytes = 8 * 1024 * 1024;
const diskTimeoutMs = 30_000;

export function registerFetch(router: KafkaRouter, api: BrokerApi, sessionBytes: number): void {
  const sessions = new FetchSessions(api, sessionBytes);
  router.register(fetchApi, {
    releasesSignal: true,
    async handle(context, request) {
      const response = await sessions.serve(context, request, (turn) =>
        fetch(api, context, request, turn),
      );
      return typeof response === 'string' ? { errorCode: kafkaErrors[response] } : response;
    },
    timeoutMs: (request) => waitMs(request) + diskTimeoutMs,
    fail(error, request, { peer }) {
      const { topics, sessionId, sessionEpoch } = request;
      sessions.end(peer);
      // An incremental request may list no partition to put the error on, so ask for a full request.
      if (!isFullFetch(request)) return { errorCode: kafkaErrors.FETCH_SESSION_ID_NOT_FOUND };
      return {
        // The next request finds that the session is gone. ID 0 would make franz-go give up on sessions.
        sessionId: sessionEpoch === fetchEpochs.sessionless ? 0 : Math.max(1, sessionId),
        responses: topics.map(({ topic, topicId, partitions }) => ({
          topic,
          topicId,
          partitions: partitions.map(({ partition }) =>
            failedPartition(partition, fetchError(error).errorCode),
          ),
        })),
      };
    },
  });
}

function waitMs({ minBytes, maxWaitMs }: Request): number {
  return minBytes > 0 ? Math.min(Math.max(0, maxWaitMs), maxFetchWaitMs) : 0;
}

async function fetch(
  api: BrokerApi,
  context: KafkaContext,
  request: Request,
  { sessionId, reads, listed }: SessionTurn,
): Promise<Response> {
  const results = new Map<SessionPartition, PartitionResponse>();
  const set = reads.begin(context.principal, (entry, isLate): PlannedRead | undefined => {
    const read = toRead(entry, request);
    // Internal topics appear empty. Their records are not in the formats that Kafka's tools parse, and
    // an error would stop a consumer whose pattern matches them.
    if (api.routing.isInternal(read)) {
      results.set(entry, emptyPartition(read, api.admission.topicDenial(context, 'read', read)));
      return undefined;
    }
    // Do not redirect a fetch that is already waiting: it would go on waiting, and delay the records.
    if (request.rackId === '' || isLate) return read;
    const redirectTo = api.routing.nearbyFollower(read, request.rackId);
    // An empty range is authorized and reports the partition's offsets, but reads nothing.
    return redirectTo === undefined ? read : { ...read, endOffset: read.offset, redirectTo };
  });
  const mayWait = set.size > 0 && set.reads.every(({ redirectTo }) => redirectTo === undefined);
  const borrowed: Releasable[] = [];
  const nextResult = resultReader(
    await fetchWithoutEmptyBatches(api.fetch, context, {
      partitions: set.reads,
      set,
      // Only a client with a rack is ever sent to a follower. Any other has missed a leader change.
      level: request.rackId === '' ? 'leader' : 'any',
      onDenied: 'fail-partition',
      maxWaitMs: mayWait ? waitMs(request) : 0,
      minBytes: request.minBytes,
      maxBytes: Math.min(Math.max(1, request.maxBytes), maxFetchBytes),
      maxResponseBytes: Math.max(1, request.maxBytes) + set.reads.length * partitionOverheadBytes,
      onBorrowed: (read) => borrowed.push(read),
    }),
  );
  context.peer.releaseAfterResponse(borrowed);
  const hints = new LeaderHints(api.routing, context.listener);
  for (const read of set.reads)
    results.set(read.entry, partitionResponse(read, nextResult(), hints));
  const changed: SessionPartition[] = [];
  for (const [entry, result] of results) if (recordResult(entry, result)) changed.push(entry);
  const responses = groupByTopic(
    isFullFetch(request) ? listed : changed,
    (entry) => results.get(entry) ?? idlePartition(entry, request),
  );
  return { sessionId, responses, nodeEndpoints: hints.endpoints() };
}

function toRead(entry: SessionPartition, { isolationLevel }: Request): PlannedRead {
  const { topic, topicId } = toTopicRef(entry.topic.topic, entry.topic.topicId);
  return {
    entry,
    topic,
    topicId,
    partition: entry.partition as PartitionNumber,
    // A negative offset is below the log start, and fails as out of range.
    offset: entry.fetchOffset as Offset,
    leaderEpoch: toKnownEpoch(entry.currentLeaderEpoch),
    maxBytes: Math.max(1, entry.partitionMaxBytes),
    readUncommitted: isolationLevel === 0,
    listsAborts: true,
  };
}

/** Keeps the order, so a topic appears again if its partitions are not adjacent. */
function groupByTopic(
  entries: readonly SessionPartition[],
  responseOf: (entry: SessionPartition) => PartitionResponse,
): TopicResponse[] {
  const topics: TopicResponse[] = [];
  let current: SessionPartition['topic'] | undefined;
  let partitions: PartitionResponse[] = [];
  for (const entry of entries) {
    if (entry.topic !== current) {
      current = entry.topic;
      partitions = [];
      topics.push({ topic: current.topic, topicId: current.topicId, partitions });
    }
    partitions.push(responseOf(entry));
  }
  return topics;
}

function idlePartition(entry: SessionPartition, { isolationLevel }: Request): PartitionResponse {
  return {
    partitionIndex: entry.partition,
    highWatermark: entry.highWatermark,
    lastStableOffset: entry.lastStableOffset,
    abortedTransactions: isolationLevel === 0 ? null : [],
    logStartOffset: entry.logStartOffset,
    preferredReadReplica: undefined,
    records: [],
  };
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
