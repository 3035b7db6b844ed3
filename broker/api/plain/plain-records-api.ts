/**
 * Writes and reads for simple clients, which neither parse batches nor track leaders.
 *
 * A partition that another broker leads is authorized here, then forwarded by topic ID. The leader
 * serves it with `ProduceApi` or `FetchApi`, which never forward, so a request makes at most one hop.
 * Quotas also apply here, because the leader does not learn who the client is.
 * A forwarded write is never retried, because plain records have no sequence numbers.
 *
 * As in `ProduceApi`, a pending write must not retain its request, so everything that waits for one
 * is in a function of its own.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import type { NodeId, PartitionRef } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import type { MetadataSource } from '../../cluster/metadata-source.ts';
import type { Operation } from '../../security/authorizer.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type { Admission } from '../admission.ts';
import { maxFetchWaitMs } from '../fetch/delayed-fetch.ts';
import {
  type FetchApi,
  type FetchRequest,
  totalBatchBytes,
  unreadable,
} from '../fetch/fetch-api.ts';
import {
  type PartitionData,
  partitionOverheadBytes,
  requiresLeader,
} from '../fetch/partition-reader.ts';
import { type HostedPartitions, lookUpTopic } from '../hosted-partitions.ts';
import type { ProduceApi } from '../produce/produce-api.ts';
import type {
  PartitionWrite,
  ProduceRequest,
  ProduceResponse,
  WriteResult,
} from '../produce/produce-request.ts';
import { quotaBytes } from '../produce/produce-session.ts';
import type { RequestContext } from '../request.ts';
import { type FetchedPartition, type PartitionRecords, RecordDecoder } from './record-decoder.ts';

/** Sends authorized requests to other brokers. Results are in request order. */
export interface LeaderGateway {
  /** Rejects with the outcome `not-written` only if the leader cannot have appended anything. */
  produce(
    leader: NodeId,
    context: RequestContext,
    request: ProduceRequest,
  ): Promise<readonly WriteResult[]>;
  fetch(
    leader: NodeId,
    context: RequestContext,
    request: FetchRequest,
  ): Promise<readonly PartitionData[]>;
}

export type FetchRecordsRequest = Pick<
  FetchRequest,
  'partitions' | 'level' | 'maxWaitMs' | 'maxBytes'
>;

interface PlainRecordsApiOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly admission: Admission;
  readonly inspector: BatchInspector;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly leaders: LeaderGateway;
  readonly produce: ProduceApi;
  readonly fetch: FetchApi;
}

/** The parts of a request by destination: a node, or the failure that stops them here. */
type Routes<Part> = Map<NodeId | Failure, { readonly parts: Part[]; readonly indexes: number[] }>;

/**
 * A forwarded fetch cannot be cancelled, so long polls wait in rounds of this length. It is also the
 * longest that an idle leader can delay the records of another.
 */
const pollRoundMs = 250;

export class PlainRecordsApi {
  readonly #options: PlainRecordsApiOptions;
  readonly #decoder: RecordDecoder;

  constructor(options: PlainRecordsApiOptions) {
    this.#options = options;
    this.#decoder = new RecordDecoder(options.clock, options.inspector);
  }

  /** Like `ProduceApi.produce`, but forwards plain records. Encoded batches are never forwarded. */
  produce(context: RequestContext, request: ProduceRequest): Promise<ProduceResponse> {
    const { nodeId, produce } = this.#options;
    if (produce.isThrottled(context, request))
      return produce.waitForQuota(context, request).then((passed) => this.produce(context, passed));
    const routes = this.#route(
      context,
      'write',
      request.partitions,
      // The leader trusts forwarded writes, so one with a forbidden guard must fail on this broker.
      ({ data, guard }) =>
        'records' in data &&
        (guard === undefined ||
          this.#options.admission.allows(context, 'write', { kind: 'lock', name: guard.name })),
    );
    if (routes.size === 1 && routes.has(nodeId)) return produce.produce(context, request);
    const results = scatter(
      routes,
      (node, partitions) =>
        node === nodeId
          ? produce
              .produce(context, { ...request, partitions, hasPassedThrottle: true })
              .then(resultsOf)
          : this.#forwardWrite(node, context, { ...request, partitions }),
      failedWrite,
    );
    return toResponse(request.requestId ?? 0, results);
  }

  /** Long-polls until any partition has records or fails. Results are in request order. */
  async fetch(context: RequestContext, request: FetchRecordsRequest): Promise<PartitionRecords[]> {
    const { clock } = this.#options;
    const capacity =
      limits.maxClientMessageBytes - request.partitions.length * partitionOverheadBytes;
    const maxBytes = Math.max(1, Math.min(request.maxBytes, capacity));
    const deadlineMs = clock.now() + Math.min(request.maxWaitMs, maxFetchWaitMs);
    for (let waitMs = 0; ;) {
      const startMs = clock.now();
      const fetched = await this.#fetchRound(context, { ...request, maxBytes, maxWaitMs: waitMs });
      context.signal.throwIfAborted();
      const hasResult = fetched.some(
        ({ data }) => data.batchBytes > 0 || data.failure !== undefined,
      );
      // A round ends early without records if all reads are at their end offset, or memory is short.
      const hasEndedEarly = clock.now() - startMs < waitMs / 2;
      waitMs = Math.min(pollRoundMs, Math.floor(deadlineMs - clock.now()));
      if (hasResult || hasEndedEarly || waitMs <= 0)
        return this.#decoder.decode(context, fetched, maxBytes);
    }
  }

  #forwardWrite(
    leader: NodeId,
    context: RequestContext,
    request: ProduceRequest,
  ): Promise<readonly WriteResult[]> {
    const { admission, leaders } = this.#options;
    admission.quotas.produce.charge(context.principal, quotaBytes(request));
    return leaders.produce(leader, context, request);
  }

  async #forwardRead(
    leader: NodeId,
    context: RequestContext,
    request: FetchRequest,
  ): Promise<PartitionData[]> {
    const { admission, leaders, clock } = this.#options;
    const { principal } = context;
    const quota = admission.quotas.fetch;
    const heldBytes = partitionOverheadBytes * request.partitions.length;
    if (
      quota.delayMs(principal) > 0 &&
      !(await quota.wait(context, heldBytes, responseDeadline(context, clock)))
    )
      throw new HighwaterError(
        'OVERLOADED',
        `principal "${principal.name}" is over its fetch quota, and the request cannot wait any longer; retry later`,
      );
    const maxBytes = Math.min(request.maxBytes, quota.perSecond(principal));
    const results = await leaders.fetch(leader, context, { ...request, maxBytes });
    quota.charge(principal, totalBatchBytes(results));
    return results.map((result, index) => {
      const read = request.partitions[index];
      invariant(read !== undefined, 'every result has a read');
      // The right to read may have been revoked during the wait.
      const denial = admission.topicDenial(context, 'read', read);
      return denial === undefined ? result : unreadable(read, denial);
    });
  }

  async #fetchRound(
    context: RequestContext,
    request: FetchRecordsRequest,
  ): Promise<FetchedPartition[]> {
    const { nodeId, partitions: hosted, fetch } = this.#options;
    const routes = this.#route(
      context,
      'read',
      request.partitions,
      (read) => requiresLeader(request.level) || hosted.find(read).kind === 'failed',
    );
    const settings = {
      ...request,
      minBytes: 1,
      maxBytes: Math.ceil(request.maxBytes / routes.size),
      maxResponseBytes: limits.maxClientMessageBytes,
      onDenied: 'fail-partition',
    } as const;
    const results = await scatter(
      routes,
      (node, partitions) =>
        node === nodeId
          ? fetch.fetch(context, { ...settings, partitions })
          : this.#forwardRead(node, context, { ...settings, partitions }),
      (read) => (failure) => unreadable(read, { ...failure, maybeWritten: false }),
    );
    return request.partitions.map((read, index) => {
      const data = results[index];
      invariant(data !== undefined, 'every read has a result');
      return { read, data };
    });
  }

  /** Unknown and leaderless partitions stay here, where the local API explains their failure. */
  #route<Part extends PartitionRef>(
    context: RequestContext,
    operation: Operation,
    parts: readonly Part[],
    mayForward: (part: Part) => boolean,
  ): Routes<Part> {
    const { nodeId, metadata, admission } = this.#options;
    const routes: Routes<Part> = new Map();
    const add = (destination: NodeId | Failure, part: Part, index: number): void => {
      const route = routes.getOrInsert(destination, { parts: [], indexes: [] });
      route.parts.push(part);
      route.indexes.push(index);
    };
    parts.forEach((part, index) => {
      const topic = mayForward(part) ? lookUpTopic(metadata.image, part) : undefined;
      const leader = topic?.partitions.get(part.partition)?.leader ?? nodeId;
      if (topic === undefined || leader === nodeId) return add(nodeId, part, index);
      const denial = admission.topicDenial(context, operation, part);
      if (denial === undefined) add(leader, { ...part, topicId: topic.topicId, topic: '' }, index);
      else add(denial, part, index);
    });
    return routes;
  }
}

type FailPart<Result> = (failure: Failure) => Result;

/** Sends to all destinations at once. One that fails affects only its own partitions. */
function scatter<Part, Result>(
  routes: Routes<Part>,
  send: (node: NodeId, parts: Part[]) => Promise<readonly Result[]>,
  prepareFailure: (part: Part) => FailPart<Result>,
): Promise<Result[]> {
  return gather(
    Array.from(routes, ([destination, { parts, indexes }]) => {
      const failParts = parts.map(prepareFailure);
      if (typeof destination !== 'number')
        return { indexes, results: Promise.resolve(failParts.map((fail) => fail(destination))) };
      // The promise turns a synchronous throw into a failure too.
      const sent = new Promise<readonly Result[]>((resolve) => resolve(send(destination, parts)));
      return { indexes, results: orFailures(sent, destination, failParts) };
    }),
  );
}

function orFailures<Result>(
  sent: Promise<readonly Result[]>,
  leader: NodeId,
  failParts: readonly FailPart<Result>[],
): Promise<readonly Result[]> {
  return sent.catch((caught: unknown) => {
    if (!(caught instanceof HighwaterError)) throw caught;
    const { code, outcome, details } = caught;
    const message = `the request to node ${leader} failed: ${caught.message}`;
    const failure = createFailure(code, { message, outcome, details: { ...details, leader } });
    return failParts.map((fail) => fail(failure));
  });
}

/** Puts the results of all destinations back in request order. */
async function gather<Result>(
  pending: readonly { indexes: readonly number[]; results: Promise<readonly Result[]> }[],
): Promise<Result[]> {
  const ordered: Result[] = [];
  await Promise.all(
    pending.map(async ({ indexes, results }) => {
      for (const [position, result] of (await results).entries())
        ordered[indexes[position] ?? 0] = result;
    }),
  );
  return ordered;
}

function failedWrite({ topicId, partition }: PartitionWrite): FailPart<WriteResult> {
  return (failure) => ({ topicId, partition, failure });
}

function resultsOf({ partitions }: ProduceResponse): readonly WriteResult[] {
  return partitions;
}

async function toResponse(
  requestId: number,
  results: Promise<WriteResult[]>,
): Promise<ProduceResponse> {
  return { requestId, partitions: await results };
}
