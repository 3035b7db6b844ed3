/** ShareFetch and ShareAcknowledge. A fetch can carry acknowledgements too. */

import {
  shareAcknowledgeApi,
  shareFetchApi,
} from '../../../../proto/kafka/messages/share-groups.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../../proto/kafka/schema.ts';
import type { OffsetRange } from '../../../../proto/model/coordination/delivery.ts';
import { errorToFailure, type Failure } from '../../../../proto/model/failure.ts';
import {
  type PartitionKey,
  type PartitionNumber,
  partitionKey,
  type TopicId,
  type TopicIdPartition,
} from '../../../../proto/model/ids.ts';
import { isOperationalError } from '../../../../proto/rpc/handler-errors.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import { maxFetchWaitMs } from '../../../api/fetch/delayed-fetch.ts';
import type { QueueWorker } from '../../../api/queue/delivery-api.ts';
import type { RequestContext } from '../../../api/request.ts';
import { fetchError, type KafkaError, kafkaError } from '../errors.ts';
import { LeaderHints, lookupError, resultReader } from '../partitions.ts';
import type { KafkaContext, KafkaRouter } from '../router.ts';
import { type AcknowledgementBatch, decodeAcknowledgements } from './acknowledgements.ts';
import { ShareSessions, sessionEpochs } from './sessions.ts';

type FetchRequest = RequestOf<typeof shareFetchApi>;
type AcknowledgeRequest = RequestOf<typeof shareAcknowledgeApi>;
type Response = ResponseOf<typeof shareFetchApi>;
type PartitionResponse = ElementOf<ElementOf<Response['responses']>['partitions']>;

interface ListedPartition extends TopicIdPartition {
  readonly batches: readonly AcknowledgementBatch[];
}

/** In this acquire mode, `maxRecords` may be exceeded to finish a batch. */
const batchOptimized = 0;
const commitTimeoutMs = 30_000;
/** The field's default of 0 would name a broker. */
const unknownLeader = { leaderId: -1, leaderEpoch: -1 };

export function registerShareFetch(router: KafkaRouter, api: BrokerApi): void {
  const sessions = new ShareSessions();
  router.register(shareFetchApi, {
    handle: (context, request) => new ShareExchange(api, context, request).fetch(sessions, request),
    timeoutMs: (request) => waitMs(request) + commitTimeoutMs,
    fail: fetchError,
  });
  router.register(shareAcknowledgeApi, {
    handle: (context, request) => new ShareExchange(api, context, request).acknowledge(sessions),
    fail: fetchError,
  });
}

function waitMs({ maxWaitMs }: FetchRequest): number {
  return Math.min(Math.max(0, maxWaitMs), maxFetchWaitMs);
}

/**
 * Serves one request, and collects its results. Once the session has accepted the request, failures
 * are reported per partition: a failed fetch must not hide that the acknowledgements took effect.
 */
class ShareExchange {
  readonly #api: BrokerApi;
  readonly #context: KafkaContext;
  readonly #worker: QueueWorker;
  readonly #epoch: number;
  readonly #listed: readonly ListedPartition[];
  readonly #hints: LeaderHints;
  readonly #results = new Map<PartitionKey, PartitionResponse & { topicId: TopicId }>();
  #lockMs = 0;

  /** Throws unless the client may use the queue, so that no other client can touch its sessions. */
  constructor(
    api: BrokerApi,
    context: KafkaContext,
    { groupId, memberId, shareSessionEpoch, topics }: AcknowledgeRequest,
  ) {
    this.#api = api;
    this.#context = context;
    this.#worker = { queue: groupId ?? '', memberId: memberId ?? '' };
    api.queueMembership.authorize(context, this.#worker);
    this.#epoch = shareSessionEpoch;
    this.#hints = new LeaderHints(api.routing, context.listener);
    this.#listed = topics.flatMap(({ topicId, partitions }) =>
      partitions.map((entry) => ({
        batches: entry.acknowledgementBatches,
        ...toPartitionId(topicId, entry.partitionIndex),
      })),
    );
    for (const partition of this.#listed) this.#report(partition, {});
  }

  async fetch(sessions: ShareSessions, request: FetchRequest): Promise<Response> {
    const epoch = this.#epoch;
    if (epoch === sessionEpochs.open) {
      if (this.#listed.some(({ batches }) => batches.length > 0))
        return kafkaError(
          'INVALID_REQUEST',
          'the first request of a share session cannot acknowledge records',
        );
      sessions.open(
        this.#worker,
        this.#context.peer,
        this.#api.admission.statePools.openSession(this.#context.principal),
        releaser(this.#api, this.#context, this.#worker),
      );
    }
    const forgotten = request.forgottenTopicsData.flatMap(({ topicId, partitions }) =>
      partitions.map((index) => toPartitionId(topicId, index)),
    );
    const partitions = sessions.advance(this.#worker, { epoch, added: this.#listed, forgotten });
    if ('errorCode' in partitions) return partitions;
    const { maxRecords, maxBytes, isRenewAck } = request;
    const wantsRecords = partitions.length > 0 && maxRecords > 0 && maxBytes > 0 && !isRenewAck;
    // The next records are read while the acknowledgements replicate.
    await Promise.all([
      this.#acknowledge(({ errorCode, errorMessage }) => ({
        acknowledgeErrorCode: errorCode,
        acknowledgeErrorMessage: errorMessage,
      })),
      wantsRecords && this.#receive(partitions, request),
    ]);
    return this.#finish();
  }

  async acknowledge(sessions: ShareSessions): Promise<Response> {
    const epoch = this.#epoch;
    if (epoch === sessionEpochs.open)
      return kafkaError('INVALID_SHARE_SESSION_EPOCH', 'only ShareFetch can open a share session');
    const outcome = sessions.advance(this.#worker, { epoch, added: [], forgotten: [] });
    if ('errorCode' in outcome) return outcome;
    await this.#acknowledge((error) => error);
    return this.#finish();
  }

  /** `toFields` puts an error where this kind of response has it. */
  async #acknowledge(toFields: (error: KafkaError) => PartitionResponse): Promise<void> {
    const partitions = this.#listed.flatMap(({ batches, ...partition }) => {
      if (batches.length === 0) return [];
      const acknowledgements = decodeAcknowledgements(batches);
      if (Array.isArray(acknowledgements)) return { acknowledgements, ...partition };
      this.#report(partition, toFields(acknowledgements));
      return [];
    });
    if (partitions.length === 0) return;
    try {
      const response = await this.#api.delivery.acknowledge(this.#context, {
        partitions,
        atomic: true,
        ...this.#worker,
      });
      this.#lockMs = response.lockMs;
      const nextResult = resultReader(response.partitions);
      for (const partition of partitions) {
        const {
          failure,
          refused: [refused],
        } = nextResult();
        if (failure !== undefined) this.#fail([partition], failure, toFields);
        else if (refused !== undefined) this.#report(partition, toFields(notHeld(refused)));
      }
    } catch (error) {
      if (!isOperationalError(error)) throw error;
      this.#fail(partitions, errorToFailure(error), toFields);
    }
  }

  async #receive(partitions: readonly TopicIdPartition[], request: FetchRequest): Promise<void> {
    try {
      const response = await this.#api.delivery.receive(this.#context, {
        partitions,
        maxRecords: request.maxRecords,
        maxBytes: request.maxBytes,
        maxWaitMs: waitMs(request),
        wholeBatches: request.shareAcquireMode === batchOptimized,
        ...this.#worker,
      });
      this.#lockMs = response.lockMs;
      for (const received of response.partitions) {
        const acquiredRecords = received.acquired.map(({ firstOffset, lastOffset, attempt }) => ({
          firstOffset,
          lastOffset,
          deliveryCount: attempt,
        }));
        if (received.failure !== undefined) this.#fail([received], received.failure);
        else this.#report(received, { records: received.batches, acquiredRecords });
      }
    } catch (error) {
      if (!isOperationalError(error)) throw error;
      this.#fail(partitions, errorToFailure(error));
    }
  }

  #finish(): Response {
    if (this.#epoch === sessionEpochs.close) releaser(this.#api, this.#context, this.#worker)();
    const byTopic = Map.groupBy([...this.#results.values()], ({ topicId }) => topicId);
    return {
      acquisitionLockTimeoutMs: this.#lockMs,
      responses: Array.from(byTopic, ([topicId, partitions]) => ({ topicId, partitions })),
      nodeEndpoints: this.#hints.endpoints(),
    };
  }

  #fail(
    partitions: readonly TopicIdPartition[],
    failure: Failure,
    toFields = (error: KafkaError): PartitionResponse => error,
  ): void {
    const error = lookupError(fetchError, failure, true);
    const currentLeader = this.#hints.add(error.errorCode, failure) ?? unknownLeader;
    for (const partition of partitions)
      this.#report(partition, { currentLeader, ...toFields(error) });
  }

  #report({ topicId, partition }: TopicIdPartition, fields: PartitionResponse): void {
    const key = partitionKey(topicId, partition);
    const result = this.#results.get(key) ?? {
      topicId,
      partitionIndex: partition,
      currentLeader: unknownLeader,
    };
    this.#results.set(key, Object.assign(result, fields));
  }
}

/**
 * Returns a function that releases the worker's records.
 * It is created here, so that a session does not retain its first request and response.
 */
function releaser(
  { delivery }: BrokerApi,
  context: RequestContext,
  worker: QueueWorker,
): () => void {
  return () => {
    try {
      delivery.releaseWorker(context, worker);
    } catch {
      // The records' locks time out instead.
    }
  };
}

/** Neither part needs validation: a malformed one is looked up and not found, like any other. */
function toPartitionId(topicId: string, index: number): TopicIdPartition {
  return { topicId: topicId as TopicId, partition: index as PartitionNumber };
}

function notHeld({ firstOffset, lastOffset }: OffsetRange): KafkaError {
  return kafkaError(
    'INVALID_RECORD_STATE',
    `the member does not hold offsets ${firstOffset} to ${lastOffset}; they are finished, or their lock has timed out`,
  );
}
