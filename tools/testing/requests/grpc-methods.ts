/** What the gRPC methods are in Kafka's terms, and how each answers with an error. */

import type { WorkRequest, WorkResponse } from '../../../proto/generated/highwater/v1/delivery.ts';
import type { FetchResponse } from '../../../proto/generated/highwater/v1/fetch.ts';
import type { MemberMessage } from '../../../proto/generated/highwater/v1/group.ts';
import type {
  ProduceRequest,
  ProduceResponse,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { errorToFailure } from '../../../proto/model/failure.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { RequestKind } from './fault.ts';
import type { InterceptedNode, Refusal } from './interceptor.ts';
import { type Fields, refusedPartitionShift, topicNameIn } from './request-fields.ts';

export interface Classified {
  readonly kind: RequestKind;
  readonly fields: Fields;
}

/** By the last part of a method's path. Fetches are missing, because their responses are intercepted. */
const kinds: Readonly<Record<string, RequestKind>> = {
  Produce: 'Produce',
  ProduceStream: 'Produce',
  ListOffsets: 'ListOffsets',
  GetMetadata: 'Metadata',
  WatchMetadata: 'Metadata',
  FindCoordinator: 'FindCoordinator',
  FindTransactionCoordinator: 'FindCoordinator',
  CommitOffsets: 'OffsetCommit',
  FetchOffsets: 'OffsetFetch',
  InitProducer: 'InitProducerId',
  InitTransactions: 'InitProducerId',
  EndTransaction: 'EndTxn',
  Receive: 'ShareFetch',
  Acknowledge: 'ShareAcknowledge',
  QueueHeartbeat: 'Heartbeat',
  CreateTopic: 'CreateTopics',
  DeleteTopic: 'DeleteTopics',
};

const memberKinds = {
  hello: 'JoinGroup',
  owned: 'SyncGroup',
  heartbeat: 'Heartbeat',
  leave: 'LeaveGroup',
} as const;

/** Returns a function that classifies the messages of one call. */
export function classifierFor(method: string): (message: unknown) => Classified | undefined {
  if (method === 'Join') return memberClassifier();
  if (method === 'Work') return (message) => classifyWork(message as WorkRequest);
  const kind = kinds[method];
  return (message) => {
    const fields = message as Fields & { readonly transaction?: object; readonly leave?: boolean };
    if (kind === 'OffsetCommit' && fields.transaction) return { kind: 'TxnOffsetCommit', fields };
    return kind && { kind: fields.leave === true ? 'LeaveGroup' : kind, fields };
  };
}

/** Only a member's first message names its group. */
function memberClassifier(): (message: unknown) => Classified | undefined {
  let fields: Fields = {};
  return (untyped) => {
    const { message } = untyped as MemberMessage;
    if (message?.kind === 'hello')
      fields = { group: message.value.group, memberId: message.value.memberId };
    return message && { kind: memberKinds[message.kind], fields };
  };
}

function classifyWork({ call }: WorkRequest): Classified | undefined {
  return (
    call && {
      kind: call.kind === 'receive' ? 'ShareFetch' : 'ShareAcknowledge',
      fields: call.value,
    }
  );
}

export function refuseWork({ requestId }: WorkRequest, { error }: Refusal): WorkResponse {
  return { requestId, result: { kind: 'failure', value: errorToFailure(error) } };
}

/** Returns the request to serve instead, and the correction of its response. */
export function refuseWrite(
  host: InterceptedNode,
  request: ProduceRequest,
  { error, selects }: Refusal,
) {
  const partitions = request.partitions.map((write) =>
    selects({ topic: topicNameIn(host, write), partition: write.partition })
      ? { ...write, partition: partitionNumber(write.partition + refusedPartitionShift) }
      : write,
  );
  const outcome = { kind: 'failure', value: errorToFailure(error) } as const;
  const correct = (response: ProduceResponse): ProduceResponse => ({
    ...response,
    partitions: response.partitions.map((result) => {
      const partition = result.partition - refusedPartitionShift;
      return partition < 0 ? result : { ...result, partition: partitionNumber(partition), outcome };
    }),
  });
  return { request: { ...request, partitions }, correct };
}

/** Replaces the selected partitions' records with the error. Also returns the results that it removed. */
export function refuseRead(
  host: InterceptedNode,
  response: FetchResponse,
  { error, selects }: Refusal,
) {
  const bytes = Buffer.concat(response.batches);
  const batches: Buffer[] = [];
  const removed: FetchResponse['partitions'][number][] = [];
  let end = 0;
  const partitions = response.partitions.map((result) => {
    end += result.batchBytes;
    if (
      result.batchBytes === 0 ||
      !selects({ topic: topicNameIn(host, result), partition: result.partition })
    ) {
      batches.push(bytes.subarray(end - result.batchBytes, end));
      return result;
    }
    removed.push(result);
    const nextOffset = offset(Number(bytes.readBigInt64BE(end - result.batchBytes)));
    return {
      ...result,
      batchBytes: 0,
      nextOffset,
      nextEpoch: undefined,
      caughtUp: false,
      failure: errorToFailure(error),
    };
  });
  return { response: { partitions, batches }, removed };
}
