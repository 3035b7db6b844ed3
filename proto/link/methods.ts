/**
 * Every method that one node calls on another, by the kind of link stream that carries it. A number
 * is unique within its kind, is part of the wire format, and must never be reused.
 */

import { VerifyTokenResponse } from '../generated/highwater/lock/v1/records.ts';
import * as backup from '../generated/highwater/peer/v1/backup.ts';
import * as control from '../generated/highwater/peer/v1/control.ts';
import * as repair from '../generated/highwater/peer/v1/repair.ts';
import * as telemetry from '../generated/highwater/peer/v1/telemetry.ts';
import * as txn from '../generated/highwater/peer/v1/transaction.ts';
import * as queue from '../generated/highwater/queue/v1/records.ts';
import * as admin from '../generated/highwater/v1/admin.ts';
import { LockGuard } from '../generated/highwater/v1/common.ts';
import { FetchRequest, FetchResponse } from '../generated/highwater/v1/fetch.ts';
import { ProduceRequest, ProduceResponse } from '../generated/highwater/v1/produce.ts';
import { ListJobsResponse } from '../generated/highwater/v1/queue.ts';
import {
  ListTransactionsRequest,
  ListTransactionsResponse,
} from '../generated/highwater/v1/transaction.ts';
import { invariant } from '../model/invariant.ts';
import type { LinkStreamKind } from '../runtime/link.ts';
import type { RpcCodec } from '../runtime/rpc.ts';

export interface PeerMethod<Request, Response> {
  readonly stream: LinkStreamKind;
  readonly number: number;
  /** The name in error messages, such as `WriteMarker`. */
  readonly name: string;
  readonly request: RpcCodec<Request>;
  readonly response: RpcCodec<Response>;
}

/** Served by controllers. */
export const controlMethods = defineMethods('control', {
  register: [1, control.RegisterBrokerRequest, control.RegisterBrokerResponse],
  heartbeat: [2, control.HeartbeatRequest, control.HeartbeatResponse],
  alterPartitions: [3, control.AlterPartitionsRequest, control.AlterPartitionsResponse],
  electionReports: [4, control.ElectionReportsRequest, control.ElectionReportsResponse],
  forward: [5, control.ForwardRequest, control.ForwardResponse],
  allocateProducerIds: [6, control.AllocateProducerIdsRequest, control.AllocateProducerIdsResponse],
  discover: [7, control.DiscoverRequest, control.DiscoverResponse],
  readEvents: [8, control.ReadEventsRequest, control.ReadEventsResponse],
  readCommitted: [9, control.ReadCommittedRequest, control.ReadCommittedResponse],
  readCallers: [11, control.ReadCallersRequest, control.ReadCallersResponse],
  reportFork: [12, control.ReportForkRequest, control.ReportForkResponse],
  reportHangingTransaction: [
    20,
    control.ReportHangingTransactionRequest,
    control.ReportHangingTransactionResponse,
  ],
  reportDroppedRecords: [
    21,
    control.ReportDroppedRecordsRequest,
    control.ReportDroppedRecordsResponse,
  ],
  reportLostState: [22, control.ReportLostStateRequest, control.ReportLostStateResponse],
});

/** One-way notices on `control` streams. */
export const controlNotices = {
  /** Sent by a controller to its connected peers when it becomes the active controller. */
  active: 10,
} as const;

/** Served by the leader of a partition, which for an internal topic is a coordinator. */
export const brokerMethods = defineMethods('forward', {
  // Requests of clients that reached another broker.
  produce: [1, ProduceRequest, ProduceResponse],
  fetch: [2, FetchRequest, FetchResponse],
  // To a lock's coordinator. Fails with LOCK_LOST unless the token is current.
  verifyLockToken: [3, LockGuard, VerifyTokenResponse],
  // Between a transaction coordinator and other brokers.
  verifyTransaction: [10, txn.VerifyTransactionRequest, txn.VerifyTransactionResponse],
  writeMarker: [11, txn.WriteMarkerRequest, txn.WriteMarkerResponse],
  inquireTransaction: [12, txn.InquireTransactionRequest, txn.InquireTransactionResponse],
  listTransactions: [13, ListTransactionsRequest, ListTransactionsResponse],
  // To a queue's coordinator, which stores the state of its share partitions.
  openShare: [20, queue.OpenShareRequest, queue.ShareHeadValue],
  readShare: [21, queue.ReadShareRequest, queue.ReadShareResponse],
  writeShare: [22, queue.WriteShareRequest, queue.WriteShareResponse],
  replaceShare: [23, queue.ReplaceShareRequest, queue.ShareChanged],
  listShares: [24, queue.ListSharesRequest, queue.ListSharesResponse],
  findShares: [35, queue.FindSharesRequest, queue.ListSharesResponse],
  // To the leader of a share partition. Each creates it if it has no state.
  describeShare: [25, queue.DescribeShareRequest, queue.DescribeShareResponse],
  resetShare: [26, queue.ResetShareRequest, queue.ShareChanged],
  restoreShare: [39, queue.RestoreShareRequest, queue.ShareChanged],
  listShareJobs: [37, queue.ListShareJobsRequest, ListJobsResponse],
  changeShareJob: [38, queue.ChangeShareJobRequest, queue.ShareChanged],
  // From the active controller to any broker.
  measureDisk: [40, control.MeasureDiskRequest, control.MeasureDiskResponse],
  // From the broker that makes recovery points, and to it.
  readLogBounds: [50, backup.ReadLogBoundsRequest, backup.ReadLogBoundsResponse],
  copyState: [51, backup.CopyShardRequest, backup.CopyShardResponse],
  storeLog: [52, backup.StoreLogRequest, backup.StoreLogResponse],
  requestPoint: [53, backup.RequestPointRequest, admin.CreateRecoveryPointResponse],
  // From a replica with damaged batches to any other replica.
  copyBatches: [60, repair.CopyBatchesRequest, repair.CopyBatchesResponse],
});

/** Served by every node, for the web console and the metrics of its peers. */
export const telemetryMethods = defineMethods('telemetry', {
  readTelemetry: [1, telemetry.ReadTelemetryRequest, telemetry.ReadTelemetryResponse],
  measureLag: [2, telemetry.MeasureLagRequest, telemetry.MeasureLagResponse],
});

/** Served by every node. A broker relays these for clients, which cannot reach a controller-only node. */
export const nodeMethods = defineMethods('node', {
  describeNode: [1, admin.DescribeNodeRequest, admin.DescribeNodeResponse],
  setLogLevel: [2, admin.SetLogLevelRequest, admin.SetLogLevelResponse],
});

type Row<Request, Response> = readonly [number, RpcCodec<Request>, RpcCodec<Response>];
type Methods<Rows> = {
  readonly [Key in keyof Rows]: Rows[Key] extends Row<infer Request, infer Response>
    ? PeerMethod<Request, Response>
    : never;
};

/** Turns rows of a number, a request and a response into methods that are named after their keys. */
function defineMethods<Rows extends Record<string, Row<unknown, unknown>>>(
  stream: LinkStreamKind,
  rows: Rows,
): Methods<Rows> {
  const methods = Object.entries(rows).map(([key, [number, request, response]]) => {
    const name = key.charAt(0).toUpperCase() + key.slice(1);
    return [key, { stream, number, name, request, response }];
  });
  const numbers = new Set(Object.values(rows).map(([number]) => number));
  invariant(numbers.size === methods.length, `two ${stream} methods have the same number`);
  return Object.fromEntries(methods) as Methods<Rows>;
}
