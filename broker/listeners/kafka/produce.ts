/** Translates Produce and InitProducerId. */

import { initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import {
  type ElementOf,
  type RequestOf,
  type ResponseOf,
  zeroUuid,
} from '../../../proto/kafka/schema.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../proto/model/ids.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import { kafkaPolicy, sequentialKafkaPolicy } from '../../api/produce/produce-policy.ts';
import type {
  PartitionWrite,
  ProduceResponse,
  WriteResult,
} from '../../api/produce/produce-request.ts';
import {
  asAbortable,
  clusterError,
  type ErrorMapping,
  type KafkaError,
  kafkaError,
  produceError,
} from './errors.ts';
import { LeaderHints, lookupError, resultReader, toTopicRef } from './partitions.ts';
import type { KafkaContext, KafkaPeer, KafkaRouter } from './router.ts';
import { producerError, toProducerIdentity } from './transactions.ts';

type Request = RequestOf<typeof produceApi>;
type Response = ResponseOf<typeof produceApi>;
type PartitionResponse = ElementOf<ElementOf<Response['responses']>['partitionResponses']>;

/** What the response needs of a requested topic. A pending write must not retain the request itself. */
interface TopicOutline {
  readonly name: string;
  readonly topicId: string;
  readonly partitionCount: number;
}

const ackLevels = new Map<number, Acks>([
  [0, 'none'],
  [1, 'leader'],
  [-1, 'all'],
]);
/** Kafka applies the timeout only to acks=-1, so other clients may send any value. */
const leaderAckTimeoutMs = 30_000;
/** A paused client does not notice that its quota was raised. */
const maxThrottleTimeMs = 30_000;
/** From this version on, a write adds its partition to the transaction (KIP-890). */
const firstTv2Version = 12;
/** Clients with older versions get `sequentialKafkaPolicy`. */
const firstOverlappingVersion = 8;
/** The first version whose clients know TRANSACTION_ABORTABLE. */
const firstAbortableVersion = 11;

/** How a response reports the partitions that failed. */
interface FailureFormat {
  readonly hints: LeaderHints;
  readonly mapError: ErrorMapping;
}

const abortableError: ErrorMapping = (error) => asAbortable(produceError(error));

export function registerProduce(router: KafkaRouter, api: BrokerApi): void {
  router.register(produceApi, {
    isPipelined: true,
    handle: (context, request) => produce(api, context, request),
    fail: (error, request, { peer }) => refuse(request, peer, produceError(error)),
  });
  router.register(initProducerIdApi, {
    async handle(context, request) {
      const { transactionalId, transactionTimeoutMs: timeoutMs } = request;
      if ((request.producerId === -1) !== (request.producerEpoch === -1))
        throw new HighwaterError(
          'INVALID_REQUEST',
          `invalid producer ID ${request.producerId} with epoch ${request.producerEpoch}; expected both or neither to be -1`,
        );
      if (transactionalId !== null) {
        const current = request.producerId === -1 ? undefined : toProducerIdentity(request);
        return api.transactions.init(context, transactionalId, {
          timeoutMs,
          current,
          instanceId: '',
        });
      }
      // As in Kafka, an idempotent producer always gets a new ID, even if it names its current one.
      return api.produce.initProducer(context);
    },
    fail(error, { transactionalId }, { version }) {
      const isClusterDenial = transactionalId === null && error.code === 'PERMISSION_DENIED';
      return {
        ...(isClusterDenial ? clusterError(error) : producerError(error, version >= 4)),
        producerEpoch: -1,
      };
    },
  });
}

function produce(
  api: BrokerApi,
  context: KafkaContext,
  request: Request,
): Response | undefined | Promise<Response | undefined> {
  const { peer } = context;
  const acks = ackLevels.get(request.acks);
  if (context.version < 3)
    return refuse(
      request,
      peer,
      kafkaError('UNSUPPORTED_VERSION', 'Produce requires version 3 (Kafka 0.11) or later'),
    );
  if (acks === undefined)
    return refuse(
      request,
      peer,
      kafkaError('INVALID_REQUIRED_ACKS', `invalid acks ${request.acks}; expected 0, 1 or -1`),
    );

  const partitions: (PartitionWrite & { data: Buffer })[] = [];
  const outline: TopicOutline[] = [];
  const transactionalId = request.transactionalId ?? undefined;
  const verifyOnly = context.version < firstTv2Version;
  for (const { name, topicId, partitionData } of request.topicData) {
    const ref = toTopicRef(name, topicId);
    outline.push({ name, topicId, partitionCount: partitionData.length });
    for (const { index, records } of partitionData)
      partitions.push({
        topic: ref.topic,
        topicId: ref.topicId,
        partition: index as PartitionNumber,
        data: records,
        transactionalId,
        verifyOnly,
      });
  }
  const pending = api.produce.produce(context, {
    acks,
    policy: context.version >= firstOverlappingVersion ? kafkaPolicy : sequentialKafkaPolicy,
    hasPassedThrottle: true,
    timeoutMs: acks === 'all' ? Math.max(0, request.timeoutMs) : leaderAckTimeoutMs,
    partitions,
    payload: spanOfBatches(partitions),
  });
  if (acks === 'none') return closeOnFailure(pending, peer);
  // The client pauses for this long, so that its next requests do not time out in the socket.
  const throttleTimeMs = Math.floor(
    Math.min(api.admission.quotas.produce.delayMs(context.principal), maxThrottleTimeMs),
  );
  const hints = new LeaderHints(api.routing, context.listener);
  const canAbort = transactionalId !== undefined && context.version >= firstAbortableVersion;
  const mapError = canAbort ? abortableError : produceError;
  return respond(pending, outline, { hints, mapError }, throttleTimeMs);
}

/** The part of the request frame from its first batch to its last. */
function spanOfBatches(writes: readonly { readonly data: Buffer }[]): Buffer {
  if (writes.length === 1 && writes[0] !== undefined) return writes[0].data;
  const first = writes.find(({ data }) => data.length > 0)?.data;
  const last = writes.findLast(({ data }) => data.length > 0)?.data;
  if (first === undefined || last === undefined) return Buffer.alloc(0);
  return Buffer.from(
    first.buffer,
    first.byteOffset,
    last.byteOffset + last.length - first.byteOffset,
  );
}

/** With acks=0 there is no response. Only a closed connection makes the client refresh its metadata. */
async function closeOnFailure(
  pending: Promise<ProduceResponse>,
  peer: KafkaPeer,
): Promise<undefined> {
  const failure = (await pending).partitions.find(
    (result) => result.failure !== undefined,
  )?.failure;
  if (failure !== undefined) peer.close(`a write with acks=0 failed: ${failure.message}`);
}

async function respond(
  pending: Promise<ProduceResponse>,
  outline: readonly TopicOutline[],
  format: FailureFormat,
  throttleTimeMs: number,
): Promise<Response> {
  const nextResult = resultReader((await pending).partitions);
  const responses = outline.map(({ name, topicId, partitionCount }) => {
    const partitionResponses: PartitionResponse[] = [];
    while (partitionResponses.length < partitionCount)
      partitionResponses.push(partitionResponse(nextResult(), topicId !== zeroUuid, format));
    return { name, topicId, partitionResponses };
  });
  return { responses, throttleTimeMs, nodeEndpoints: format.hints.endpoints() };
}

function partitionResponse(
  result: WriteResult,
  isById: boolean,
  { hints, mapError }: FailureFormat,
): PartitionResponse {
  const index = result.partition;
  if (result.failure === undefined) {
    const { receipt, logAppendTime, logStartOffset } = result;
    return {
      index,
      baseOffset: receipt.baseOffset,
      logAppendTimeMs: logAppendTime,
      logStartOffset,
    };
  }
  const error = lookupError(mapError, result.failure, isById);
  return {
    index,
    ...error,
    baseOffset: -1,
    currentLeader: hints.add(error.errorCode, result.failure),
  };
}

function refuse(
  { acks, topicData }: Request,
  peer: KafkaPeer,
  error: KafkaError,
): Response | undefined {
  if (acks === 0) {
    peer.close(`a write with acks=0 failed: ${error.errorMessage}`);
    return undefined;
  }
  return {
    responses: topicData.map(({ name, topicId, partitionData }) => ({
      name,
      topicId,
      partitionResponses: partitionData.map(({ index }) => ({ index, ...error, baseOffset: -1 })),
    })),
  };
}
