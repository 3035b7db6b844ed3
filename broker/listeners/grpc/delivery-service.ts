/** Translates `DeliveryService` to the delivery API. */
import * as wire from '../../../proto/generated/highwater/v1/delivery.ts';
import type { Acknowledgement } from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { estimateDecodedBytes } from '../../../proto/rpc/decoded-size.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { methodLabel, type StreamMethod } from '../../../proto/runtime/rpc.ts';
import { reserveShare } from '../../api/admission.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { RequestContext } from '../../api/request.ts';
import type { MethodRouter } from './method-router.ts';
import { WorkSession } from './work-session.ts';

type SizedRequest = wire.WorkRequest & { readonly encodedBytes?: number };

const defaultMaxRecords = 500;
const defaultMaxBytes = 1024 * 1024;
/** The estimated memory of a waiting call's promises and timers, charged in addition to its request. */
const callBytes = 2_048;
const { deliveryService } = wire;

const sizedWork: StreamMethod<SizedRequest, wire.WorkResponse> = {
  ...deliveryService.work,
  request: {
    ...wire.WorkRequest,
    decode: (bytes) => ({ ...wire.WorkRequest.decode(bytes), encodedBytes: bytes.length }),
  },
};

export function registerDeliveryService(router: MethodRouter, api: BrokerApi): void {
  const streamedRequests = new MemoryBudget(limits.maxRpcRequestBytes / 2);
  const unreadResponses = new MemoryBudget(limits.maxRpcUnreadResponseBytes, () => undefined);
  router.unary(deliveryService.receive, (context, request) => receive(api, context, request));
  router.unary(deliveryService.acknowledge, (context, request) =>
    acknowledge(api, context, request),
  );
  router.stream(sizedWork, {
    open(context, stream) {
      const unread = unreadResponses.open(context.connection, context.principal, () =>
        stream.cancel(unreadError()),
      );
      return new WorkSession<SizedRequest>(stream, unread, async (request) => {
        const bytes = callBytes + (request.encodedBytes ?? 0) + estimateDecodedBytes(request);
        const account = reserveShare(streamedRequests, context, bytes, 'held by worker requests');
        return serveCall(api, context, request).finally(() => account.close());
      });
    },
    decode: (request) => request,
    encode: (response: wire.WorkResponse) => response,
  });
  router.unary(deliveryService.releaseWorker, (context, worker) => {
    api.delivery.releaseWorker(context, worker);
    return Promise.resolve({});
  });
}

function unreadError(): HighwaterError {
  return new HighwaterError(
    'OVERLOADED',
    `the broker cancelled this stream because unread responses to workers exceed its limit of ${limits.maxRpcUnreadResponseBytes} bytes, and this connection is among those with the most unread bytes; read responses as they arrive`,
    { outcome: 'maybe-written' },
  );
}

async function serveCall(
  api: BrokerApi,
  stream: RequestContext,
  { call }: wire.WorkRequest,
): Promise<wire.WorkResponse['result']> {
  if (call === undefined)
    throw new HighwaterError(
      'INVALID_REQUEST',
      'the WorkRequest has no call; set its "receive" or "acknowledge" field',
    );
  return api.admission.serveOnStream<wire.WorkResponse['result']>(
    methodLabel(deliveryService[call.kind]),
    stream,
    async (context) =>
      call.kind === 'receive'
        ? { kind: call.kind, value: await receive(api, context, call.value) }
        : { kind: call.kind, value: await acknowledge(api, context, call.value) },
  );
}

async function receive(
  { delivery }: BrokerApi,
  context: RequestContext,
  request: wire.ReceiveRequest,
): Promise<wire.ReceiveResponse> {
  const { partitions, ...settings } = await delivery.receive(context, {
    ...request,
    maxRecords: request.maxRecords || defaultMaxRecords,
    maxBytes: request.maxBytes || defaultMaxBytes,
  });
  return {
    ...settings,
    partitions: partitions.map(({ batches, ...result }) => ({
      ...result,
      batchBytes: totalLength(batches),
    })),
    batches: partitions.flatMap(({ batches }) => batches),
  };
}

async function acknowledge(
  { delivery }: BrokerApi,
  context: RequestContext,
  request: wire.AcknowledgeRequest,
): Promise<wire.AcknowledgeResponse> {
  const partitions = request.partitions.map((partition) => ({
    ...partition,
    acknowledgements: partition.acknowledgements.map(decodeAcknowledgement),
  }));
  return delivery.acknowledge(context, { ...request, partitions });
}

function decodeAcknowledgement(sent: wire.Acknowledgement): Acknowledgement {
  const { type, firstOffset } = sent;
  if (type === 'unspecified')
    throw new HighwaterError(
      'INVALID_REQUEST',
      `the acknowledgement of offset ${firstOffset} has no type`,
    );
  return { ...sent, type };
}
