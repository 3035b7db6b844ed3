/** Wraps the handlers of a node's Kafka listener, so that their requests pass through the `Interceptor`. */

import { fetchError, produceError } from '../../../broker/listeners/kafka/errors.ts';
import {
  type KafkaContext,
  type KafkaHandler,
  type KafkaPeer,
  KafkaRouter,
} from '../../../broker/listeners/kafka/router.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import type {
  consumerGroupHeartbeatApi,
  findCoordinatorApi,
} from '../../../proto/kafka/messages/groups.ts';
import type { fetchApi, metadataApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import {
  type ElementOf,
  type KafkaApi,
  type RequestOf,
  type ResponseOf,
} from '../../../proto/kafka/schema.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import type { Caller } from './client-activity.ts';
import { type RequestKind, requestKinds } from './fault.ts';
import { type Exchange, type InterceptedNode, type Refusal, RequestLine } from './interceptor.ts';
import {
  describeRequest,
  type Fields,
  refusedPartitionShift,
  topicNameIn,
} from './request-fields.ts';

type Handler = KafkaHandler<KafkaApi>;
type Response = ResponseOf<KafkaApi> | undefined;
type FetchResponse = ResponseOf<typeof fetchApi>;
type FetchedPartition = ElementOf<ElementOf<FetchResponse['responses']>['partitions']>;

const lines = new WeakMap<KafkaPeer, RequestLine>();

/** With `failsFirstLookup`, a topic that is created automatically is missing from that response. */
export function interceptKafka(
  inner: KafkaRouter,
  host: InterceptedNode,
  failsFirstLookup: boolean,
): KafkaRouter {
  const router = new KafkaRouter();
  for (const { api, handler: own } of inner.routes) {
    const handler = api.name === 'Metadata' && failsFirstLookup ? hidingNewTopics(own) : own;
    const handle: Handler['handle'] =
      api.name === 'Fetch'
        ? (context, request) => interceptFetch(host, handler, context, request)
        : (context, request) => interceptRequest(host, { api, handler }, context, request);
    router.register(api, { ...handler, handle });
  }
  return router;
}

function interceptRequest(
  host: InterceptedNode,
  { api, handler }: { readonly api: KafkaApi; readonly handler: Handler },
  context: KafkaContext,
  request: RequestOf<KafkaApi>,
): Response | Promise<Response> {
  const kind = kindOf(api, request);
  if (kind === undefined) return handler.handle(context, request);
  const fields = kind === 'FindCoordinator' ? coordinatorFields(request) : (request as Fields);
  const described = describeRequest(host, kind, context.clientId, fields);
  host.interceptor.activity.noteMember(callerOf(context), described, fields.memberId);
  return host.interceptor.run(described, {
    ...connectionOf(context),
    serve() {
      // A write that was held may arrive after its client has given up, as on a slow network.
      if (kind !== 'Produce') context.signal.throwIfAborted();
      return handler.handle(context, request);
    },
    refuse: (refusal) =>
      kind === 'Produce'
        ? refuseWrite(host, handler, context, request, refusal)
        : withErrorCode(handler.fail(refusal.error, request, context), refusal.kafkaCode),
  });
}

/** The heartbeats of KIP-848 and of share groups also join and leave. */
function kindOf({ name }: KafkaApi, request: RequestOf<KafkaApi>): RequestKind | undefined {
  if (Object.hasOwn(requestKinds, name)) return name as RequestKind;
  if (name !== 'ConsumerGroupHeartbeat' && name !== 'ShareGroupHeartbeat') return undefined;
  const { memberEpoch } = request as RequestOf<typeof consumerGroupHeartbeatApi>;
  if (memberEpoch === 0) return 'JoinGroup';
  return memberEpoch < 0 ? 'LeaveGroup' : 'Heartbeat';
}

function coordinatorFields(request: RequestOf<KafkaApi>): Fields {
  const { key, keyType, coordinatorKeys } = request as RequestOf<typeof findCoordinatorApi>;
  return { groups: keyType === 0 ? [key, ...coordinatorKeys].map((group) => ({ group })) : [] };
}

function callerOf({ clientId, peer }: KafkaContext): Caller {
  return { clientId, closed: peer.closed };
}

function connectionOf({ peer }: KafkaContext): Pick<Exchange<Response>, 'line' | 'disconnect'> {
  return {
    line: lines.getOrInsertComputed(peer, () => new RequestLine()),
    disconnect: () => void peer.close('a test closed the connection'),
  };
}

/** Replaces every error in a response that a handler built for a failure. */
function withErrorCode<Value>(value: Value, errorCode: number | undefined): Value {
  if (errorCode === undefined || typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value))
    return value.map((item: unknown) => withErrorCode(item, errorCode)) as Value;
  if (ArrayBuffer.isView(value)) return value;
  const fields = Object.entries(value).map(([name, field]: [string, unknown]) =>
    ['errorCode', 'partitionErrorCode'].includes(name) && field !== 0
      ? [name, errorCode]
      : [name, withErrorCode(field, errorCode)],
  );
  return Object.fromEntries(fields) as Value;
}

async function refuseWrite(
  host: InterceptedNode,
  handler: Handler,
  context: KafkaContext,
  untyped: RequestOf<KafkaApi>,
  { error, kafkaCode, selects }: Refusal,
): Promise<Response> {
  const request = untyped as RequestOf<typeof produceApi>;
  const topicData = request.topicData.map((topic) => ({
    ...topic,
    partitionData: topic.partitionData.map(({ index, records }) => {
      const isRefused = selects({ topic: topicNameIn(host, topic), partition: index });
      return { index: isRefused ? index + refusedPartitionShift : index, records };
    }),
  }));
  const response: ResponseOf<typeof produceApi> | undefined = await handler.handle(context, {
    ...request,
    topicData,
  });
  const failure = {
    errorCode: kafkaCode ?? produceError(error).errorCode,
    errorMessage: error.message,
  };
  const responses = response?.responses?.map((topic) => ({
    ...topic,
    partitionResponses: topic.partitionResponses?.map((result) => {
      const index = (result.index ?? 0) - refusedPartitionShift;
      return index < 0 ? result : { ...failure, index, baseOffset: -1 };
    }),
  }));
  return response && { ...response, responses };
}

/** Intercepts the response, so that a fault also hits a fetch that was already waiting for records. */
async function interceptFetch(
  host: InterceptedNode,
  handler: Handler,
  context: KafkaContext,
  request: RequestOf<KafkaApi>,
): Promise<Response> {
  for (const topic of (request as RequestOf<typeof fetchApi>).topics) {
    const topicId = topicNamed(host.image(), topicNameIn(host, topic))?.topicId;
    for (const { partition, fetchOffset } of topic.partitions)
      if (topicId)
        host.interceptor.activity.noteFetch(callerOf(context), topicId, partition, fetchOffset);
  }
  const response: FetchResponse | undefined = await handler.handle(context, request);
  const topics = (response?.responses ?? [])
    .map((topic) => ({ ...topic, partitions: topic.partitions?.filter(hasRecords) ?? [] }))
    .filter(({ partitions }) => partitions.length > 0);
  if (response === undefined || topics.length === 0) return response;
  return host.interceptor.run(
    describeRequest(host, 'Fetch', context.clientId, { topics } as Fields),
    {
      ...connectionOf(context),
      serve: () => response,
      refuse: (refusal) => refuseRead(host, response, refusal),
    },
  );
}

function hasRecords({ records }: FetchedPartition): boolean {
  return records !== undefined && records.length > 0;
}

function refuseRead(
  host: InterceptedNode,
  response: FetchResponse,
  { error, kafkaCode, selects }: Refusal,
): FetchResponse {
  const errorCode = kafkaCode ?? fetchError(error).errorCode;
  const responses = response.responses?.map((topic) => ({
    ...topic,
    partitions: topic.partitions?.map((result) => {
      const { partitionIndex = 0 } = result;
      const target = { topic: topicNameIn(host, topic as Fields), partition: partitionIndex };
      return hasRecords(result) && selects(target)
        ? { partitionIndex, errorCode, highWatermark: -1 }
        : result;
    }),
  }));
  return { ...response, responses };
}

/** Kafka answers before it has created the topic. Highwater waits, which hides clients that cannot retry. */
function hidingNewTopics(handler: Handler): Handler {
  return {
    ...handler,
    async handle(context, request) {
      if (request['allowAutoTopicCreation'] !== true) return handler.handle(context, request);
      const lookup = { ...request, allowAutoTopicCreation: false };
      const response: ResponseOf<typeof metadataApi> | undefined = await handler.handle(
        context,
        lookup,
      );
      const unknown = kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION;
      if (!response?.topics?.some(({ errorCode }) => errorCode === unknown)) return response;
      const created: ResponseOf<typeof metadataApi> | undefined = await handler.handle(
        context,
        request,
      );
      // A topic that could not be created has the reason as its error.
      const topics = created?.topics?.map((topic, index) =>
        topic.errorCode ? topic : (response.topics?.[index] ?? topic),
      );
      return created && { ...created, topics };
    },
  };
}
