/**
 * The RPC methods that brokers and controllers call on link streams of kind `control`. Method
 * numbers are part of the wire format and must never be reused.
 */
import {
  AllocateProducerIdsRequest,
  AllocateProducerIdsResponse,
  AlterPartitionsRequest,
  AlterPartitionsResponse,
  DiscoverRequest,
  DiscoverResponse,
  ElectionReportsRequest,
  ElectionReportsResponse,
  ForwardRequest,
  ForwardResponse,
  HeartbeatRequest,
  HeartbeatResponse,
  ReadCallersRequest,
  ReadCallersResponse,
  ReadCommittedRequest,
  ReadCommittedResponse,
  ReadEventsRequest,
  ReadEventsResponse,
  RegisterBrokerRequest,
  RegisterBrokerResponse,
  ReportDroppedRecordsRequest,
  ReportDroppedRecordsResponse,
  ReportHangingTransactionRequest,
  ReportHangingTransactionResponse,
} from '../generated/highwater/peer/v1/control.ts';
import type { RpcCodec } from '../runtime/rpc.ts';
import type { LinkCall, LinkCallHandler, LinkRequests } from './requests.ts';

export interface ControlMethod<Request, Response> {
  readonly number: number;
  readonly request: RpcCodec<Request>;
  readonly response: RpcCodec<Response>;
}

function method<Request, Response>(
  number: number,
  request: RpcCodec<Request>,
  response: RpcCodec<Response>,
): ControlMethod<Request, Response> {
  return { number, request, response };
}

export const controlMethods = {
  register: method(1, RegisterBrokerRequest, RegisterBrokerResponse),
  heartbeat: method(2, HeartbeatRequest, HeartbeatResponse),
  alterPartitions: method(3, AlterPartitionsRequest, AlterPartitionsResponse),
  electionReports: method(4, ElectionReportsRequest, ElectionReportsResponse),
  forward: method(5, ForwardRequest, ForwardResponse),
  readEvents: method(8, ReadEventsRequest, ReadEventsResponse),
  discover: method(7, DiscoverRequest, DiscoverResponse),
  readCommitted: method(9, ReadCommittedRequest, ReadCommittedResponse),
  readCallers: method(11, ReadCallersRequest, ReadCallersResponse),
  allocateProducerIds: method(6, AllocateProducerIdsRequest, AllocateProducerIdsResponse),
  reportDroppedRecords: method(21, ReportDroppedRecordsRequest, ReportDroppedRecordsResponse),
  reportHangingTransaction: method(
    20,
    ReportHangingTransactionRequest,
    ReportHangingTransactionResponse,
  ),
};

/** One-way notices. Their numbers are distinct from the method numbers. */
export const controlNotices = {
  /** Sent by a controller to its connected peers when it becomes the active controller. */
  active: 10,
} as const;

/** Calls a method on the peer. Rejects with the remote handler's error or with a link error. */
export async function callControl<Request, Response>(
  requests: LinkRequests,
  { number, request, response }: ControlMethod<Request, Response>,
  message: Request,
  timeoutMs: number,
): Promise<Response> {
  const reply = await requests.call(
    number,
    { header: Buffer.concat(request.encode(message)) },
    timeoutMs,
  );
  return response.decode(reply.header);
}

/** Creates the `LinkService.calls` entry that serves a method. */
export function controlHandler<Request, Response>(
  { number, request, response }: ControlMethod<Request, Response>,
  handle: (message: Request, call: LinkCall) => Promise<Response>,
): readonly [number, LinkCallHandler] {
  return [
    number,
    async (call) => ({
      header: Buffer.concat(response.encode(await handle(request.decode(call.header), call))),
    }),
  ];
}
