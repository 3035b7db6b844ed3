/**
 * Both ends of forwarding, which carries client requests over a peer link to a partition's leader in
 * the public protobuf messages. The leader trusts the sender's authorization, just as it trusts
 * peers to replicate. Credentials are not forwarded.
 */

import type { Failure as WireFailure } from '../../../proto/generated/highwater/v1/common.ts';
import type * as produceWire from '../../../proto/generated/highwater/v1/produce.ts';
import { malformedResponse, PeerClient } from '../../../proto/link/calls.ts';
import { brokerMethods, type PeerMethod } from '../../../proto/link/methods.ts';
import {
  HighwaterError,
  isErrorCode,
  isUnknownTopicOrPartition,
} from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { brokerContext, reserveShare } from '../../api/admission.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { FetchRequest } from '../../api/fetch/fetch-api.ts';
import type { PartitionData } from '../../api/fetch/partition-reader.ts';
import type { LeaderGateway } from '../../api/plain/plain-records-api.ts';
import type { ProduceRequest, WriteResult } from '../../api/produce/produce-request.ts';
import type { RequestContext } from '../../api/request.ts';
import {
  type BrokerCaller,
  type BrokerCalls,
  type BrokerPeers,
  leaderAddress,
} from '../../cluster/broker-calls.ts';
import { fetchHandler } from '../grpc/fetch-service.ts';
import { produceHandler } from '../grpc/produce-service.ts';

/** Added to the leader's own wait, so that its more specific error normally arrives first. */
const responseGraceMs = 5_000;
/** The memory that each partition of a pending call holds, apart from its encoded bytes. */
const pendingPartitionBytes = 1024;

/** Serves requests that other brokers forward to this one. */
export function serveForwarded(api: BrokerApi, calls: BrokerCalls, clock: Clock): void {
  const contextOf = ({ nodeId, deadlineMs }: BrokerCaller): RequestContext =>
    brokerContext(clock, {
      connection: `node ${nodeId}`,
      deadlineMs,
      // Link calls cannot be cancelled. Each request has its own timeout.
      signal: new AbortController().signal,
    });
  const [produce, fetch] = [produceHandler(api.produce), fetchHandler(api.fetch)];
  calls.handle(brokerMethods.produce, (request, caller) => produce(contextOf(caller), request));
  calls.handle(brokerMethods.fetch, (request, caller) => fetch(contextOf(caller), request));
}

/** Forwards requests on streams of its own, so that clients cannot crowd out the brokers' calls. */
export class LeaderClient implements LeaderGateway {
  readonly #options: BrokerPeers;
  readonly #peers: PeerClient;
  readonly #inFlight = new MemoryBudget(limits.maxLeaderForwardBytes);

  constructor(options: BrokerPeers) {
    this.#options = options;
    this.#peers = new PeerClient(options);
  }

  produce(
    leader: NodeId,
    context: RequestContext,
    request: ProduceRequest,
  ): Promise<WriteResult[]> {
    const partitions = request.partitions.map(({ data, ...write }) => ({
      ...write,
      batchBytes: 0,
      records: 'records' in data ? data.records : [],
    }));
    const { requestId = 0, acks, timeoutMs } = request;
    return this.#call({ leader, context, waitMs: timeoutMs }, brokerMethods.produce, {
      requestId,
      acks,
      timeoutMs,
      partitions,
      batches: [],
    }).then((response) => response.partitions.map(decodeWriteResult));
  }

  async fetch(
    leader: NodeId,
    context: RequestContext,
    request: FetchRequest,
  ): Promise<PartitionData[]> {
    const response = await this.#call(
      { leader, context, waitMs: request.maxWaitMs },
      brokerMethods.fetch,
      request,
    );
    const bytes = Buffer.concat(response.batches);
    let end = 0;
    return response.partitions.map(({ failure, nextEpoch, tag, ...result }) => {
      end += result.batchBytes;
      const batches = [bytes.subarray(end - result.batchBytes, end)];
      return {
        ...result,
        nextEpoch,
        tag,
        batches,
        ...(failure && { failure: decodeFailure(failure) }),
      };
    });
  }

  /** Not an async function, whose suspended frame would retain the decoded request. */
  #call<Request extends PerPartition, Response extends PerPartition>(
    { leader, context, waitMs }: { leader: NodeId; context: RequestContext; waitMs: number },
    method: PeerMethod<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const { clock } = this.#options;
    const parts = method.request.encode(request);
    const bytes = parts.reduce((sum, part) => sum + part.length, 0);
    if (bytes > limits.maxForwardedRequestBytes)
      throw new HighwaterError(
        'MESSAGE_TOO_LARGE',
        `the request has ${bytes} bytes, but at most ${limits.maxForwardedRequestBytes} can be forwarded; split it or send it to the leader`,
      );
    const count = request.partitions.length;
    const timeoutMs = Math.min(
      waitMs + responseGraceMs,
      responseDeadline(context, clock) - clock.now(),
    );
    const to = leaderAddress(this.#options, leader);
    const account = reserveShare(
      this.#inFlight,
      context,
      bytes + count * pendingPartitionBytes,
      'being forwarded',
    );
    return this.#peers
      .callEncoded(to, method, parts, timeoutMs)
      .then((response) => {
        if (response.partitions.length === count) return response;
        throw malformedResponse(`broker ${leader}`, method.name);
      })
      .finally(() => account.close());
  }
}

interface PerPartition {
  readonly partitions: readonly unknown[];
}

function decodeWriteResult({
  topicId,
  partition,
  outcome,
}: produceWire.PartitionOutcome): WriteResult {
  if (outcome?.kind !== 'receipt')
    return {
      topicId,
      partition,
      failure: outcome === undefined ? createFailure('INTERNAL') : decodeFailure(outcome.value),
    };
  const { lastOffset, degraded, duplicate, ...receipt } = outcome.value;
  return {
    topicId,
    partition,
    receipt: {
      ...receipt,
      endOffset: offset(lastOffset + 1),
      isFallback: degraded,
      isDuplicate: duplicate,
    },
  };
}

function decodeFailure(failure: WireFailure): Failure {
  // This broker knows the partition, so one of the two has stale metadata. A retry resolves that.
  if (isUnknownTopicOrPartition(failure) && !failure.maybeWritten)
    return createFailure('LEADER_NOT_AVAILABLE');
  return {
    ...failure,
    code: isErrorCode(failure.code) ? failure.code : 'INTERNAL',
    retriable: failure.retriable === true,
  };
}
