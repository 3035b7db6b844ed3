import { type Failure, failureToError } from '../../../proto/model/failure.ts';
import { offset } from '../../../proto/model/offset.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import type { MetadataSource } from '../../cluster/metadata-source.ts';
import type { Admission } from '../admission.ts';
import { checkLeaderEpoch } from '../hosted-partitions.ts';
import {
  bareResultBytes,
  type ClientStream,
  itemsPerStep,
  type RequestContext,
  type StreamSession,
  serveItems,
} from '../request.ts';
import { DelayedFetch, type FetchLimits } from './delayed-fetch.ts';
import { FetchStream, type FetchStreamRequest } from './fetch-stream.ts';
import {
  type PartitionData,
  type PartitionRead,
  PartitionReader,
  type ReaderDependencies,
  type ReadLevel,
} from './partition-reader.ts';
import { ReadSet, type SetFetch } from './read-set.ts';

export interface FetchApiOptions extends ReaderDependencies {
  readonly admission: Admission;
  readonly clock: Clock;
  readonly metadata: MetadataSource;
}

export interface FetchRequest extends FetchLimits {
  readonly partitions: readonly PartitionRead[];
  readonly level: ReadLevel;
  readonly onDenied: DenialPolicy;
  /** For a fetch of a read set. `partitions` must be its `reads`, which grow while the fetch waits. */
  readonly set?: SetFetch | undefined;
}

/** What fails when the client is not authorized to read one of the topics. */
type DenialPolicy = 'fail-request' | 'fail-partition';

/** A fetch that is over its quota returns empty after this long, well before clients time out. */
const maxQuotaWaitMs = 5_000;

/**
 * The read path. Both kinds of fetch run a `PartitionReader` per partition on a `ReadScheduler`.
 */
export class FetchApi {
  readonly #options: FetchApiOptions;

  constructor(options: FetchApiOptions) {
    this.#options = options;
  }

  /** Long-polls for records. Resolves to one result per requested partition, in request order. */
  async fetch(context: RequestContext, request: FetchRequest): Promise<PartitionData[]> {
    const { admission, clock } = this.#options;
    const { principal } = context;
    const { partitions: reads, set } = request;
    const size = set?.size ?? reads.length;
    const quota = admission.quotas.fetch;
    const isDelayed = quota.delayMs(principal) > 0;
    const isWithinQuota =
      !isDelayed ||
      (await quota.wait(
        context,
        bareResultBytes * size,
        Math.min(clock.now() + maxQuotaWaitMs, responseDeadline(context, clock)),
      ));
    const rate = quota.perSecond(principal);
    // A response holds at most a second's worth, so that records flow evenly.
    const fetchLimits = Number.isFinite(rate)
      ? {
          ...request,
          maxBytes: Math.min(request.maxBytes, rate),
          maxWaitMs: isDelayed ? 0 : request.maxWaitMs,
        }
      : request;
    const open = (read: PartitionRead): PartitionReader | PartitionData => {
      const entry = this.#openReader(context, read, request.level, request.onDenied);
      if (entry instanceof PartitionReader) set?.watch(read, entry.replica);
      return entry;
    };
    const idle =
      set !== undefined && size > reads.length
        ? { openDue: () => serveItems(context, set.takeDue(), open), ...set }
        : undefined;
    const results = await admission.statePools.whileWaiting(principal, size, async () => {
      const entries =
        reads.length <= itemsPerStep ? reads.map(open) : await serveItems(context, reads, open);
      if (isWithinQuota)
        return new DelayedFetch(entries, fetchLimits, context, admission.unsentReads, idle).run(
          clock,
        );
      return entries.map((entry) =>
        entry instanceof PartitionReader ? entry.emptyResult(false) : entry,
      );
    });
    results.forEach(({ topicId, batchBytes, nextOffset }, index) => {
      const read = reads[index];
      if (read === undefined || batchBytes === 0) return;
      quota.charge(principal, batchBytes);
      // The right to read may have been revoked during the wait.
      const denial = admission.topicDenial(context, 'read', read);
      if (denial === undefined)
        admission.traffic.recordFetch(topicId, batchBytes, nextOffset - read.offset);
      else results[index] = unreadable(read, denial);
    });
    set?.finish(results);
    return results;
  }

  /** Creates an empty set, for a client that keeps fetching the same partitions. */
  createReadSet<Item>(): ReadSet<Item> {
    return new ReadSet(this.#options.metadata);
  }

  /** Opens a stream that pushes records under credit-based flow control. */
  openSession(
    context: RequestContext,
    stream: ClientStream<readonly PartitionData[]>,
  ): StreamSession<FetchStreamRequest> {
    return new FetchStream(context, stream, {
      admission: this.#options.admission,
      openReader: (read, level) => this.#openReader(context, read, level, 'fail-partition'),
    });
  }

  #openReader(
    context: RequestContext,
    read: PartitionRead,
    level: ReadLevel,
    onDenied: DenialPolicy,
  ): PartitionReader | PartitionData {
    const found = this.#options.admission.findPartition(context, 'read', read);
    if (found.kind === 'failed') {
      const { failure } = found;
      if (failure.code === 'PERMISSION_DENIED' && onDenied === 'fail-request')
        throw failureToError(failure);
      return unreadable(read, failure);
    }
    const epochFailure = checkLeaderEpoch(this.#options.partitions, read, found.replica);
    if (epochFailure !== undefined) return unreadable(read, epochFailure);
    return new PartitionReader(found, read, level, this.#options);
  }
}

export function totalBatchBytes(results: readonly PartitionData[]): number {
  return results.reduce((sum, { batchBytes }) => sum + batchBytes, 0);
}

export function unreadable(read: PartitionRead, failure: Failure): PartitionData {
  return {
    topicId: read.topicId,
    partition: read.partition,
    batches: [],
    batchBytes: 0,
    highWatermark: offset(0),
    lastStableOffset: offset(0),
    logStartOffset: offset(0),
    nextOffset: read.offset,
    nextEpoch: read.offsetEpoch,
    caughtUp: false,
    failure,
    tag: read.tag,
  };
}
