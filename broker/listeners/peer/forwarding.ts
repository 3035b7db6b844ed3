/**
 * Both ends of forwarding, which carries client requests over a peer link to a partition's leader in
 * the public protobuf messages. The leader trusts the sender's authorization, just as it trusts
 * peers to replicate. Credentials are not forwarded.
 */

import type { Failure as WireFailure } from '../../../proto/generated/highwater/v1/common.ts';
import * as fetchWire from '../../../proto/generated/highwater/v1/fetch.ts';
import * as produceWire from '../../../proto/generated/highwater/v1/produce.ts';
import {
  HighwaterError,
  isErrorCode,
  isUnknownTopicOrPartition,
} from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import type { RpcCodec } from '../../../proto/runtime/rpc.ts';
import { brokerContext, reserveShare } from '../../api/admission.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { FetchRequest } from '../../api/fetch/fetch-api.ts';
import type { PartitionData } from '../../api/fetch/partition-reader.ts';
import type { LeaderGateway } from '../../api/plain/plain-records-api.ts';
import type { ProduceRequest, WriteResult } from '../../api/produce/produce-request.ts';
import type { RequestContext } from '../../api/request.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import {
  type BrokerCaller,
  type BrokerMethod,
  BrokerStreams,
  type BrokerStreamsOptions,
} from '../../cluster/broker-calls.ts';
import { fetchHandler } from '../grpc/fetch-service.ts';
import { produceHandler } from '../grpc/produce-service.ts';

const produceMethod = {
  number: 1,
  request: produceWire.ProduceRequest,
  response: produceWire.ProduceResponse,
};
const fetchMethod = {
  number: 2,
  request: fetchWire.FetchRequest,
  response: fetchWire.FetchResponse,
};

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
  calls.handle(produceMethod, (request, caller) => produce(contextOf(caller), request));
  calls.handle(fetchMethod, (request, caller) => fetch(contextOf(caller), request));
}

/** Forwards requests on streams of its own, so that clients cannot crowd out the brokers' calls. */
export class LeaderClient implements LeaderGateway {
  readonly #clock: Clock;
  readonly #streams: BrokerStreams;
  readonly #inFlight = new MemoryBudget(limits.maxLeaderForwardBytes);

  constructor(options: BrokerStreamsOptions) {
    this.#clock = options.clock;
    this.#streams = new BrokerStreams(options);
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
    const { requestId, acks, timeoutMs } = request;
    return this.#call({ leader, context, waitMs: timeoutMs }, produceMethod, {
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
      fetchMethod,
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
    method: BrokerMethod<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const clock = this.#clock;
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
    const account = reserveShare(
      this.#inFlight,
      context,
      bytes + count * pendingPartitionBytes,
      'being forwarded',
    );
    return this.#streams
      .call(leader, method.number, parts, timeoutMs)
      .then((reply) => decodeReply(method.response, reply, count))
      .finally(() => account.close());
  }
}

interface PerPartition {
  readonly partitions: readonly unknown[];
}

/** The leader has handled the request, so an unusable reply must not be reported as `not-written`. */
function decodeReply<Response extends PerPartition>(
  codec: RpcCodec<Response>,
  reply: Buffer,
  count: number,
): Response {
  let cause: unknown;
  try {
    const response = codec.decode(reply);
    if (response.partitions.length === count) return response;
  } catch (caught) {
    cause = caught;
  }
  throw new HighwaterError('INTERNAL', 'the response is malformed', {
    cause,
    outcome: 'maybe-written',
  });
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
      isDegraded: degraded,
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
