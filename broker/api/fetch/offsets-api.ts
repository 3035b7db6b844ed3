/** Looks up offsets: the start or end of a partition, a timestamp, or the end of a leader epoch. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { PartitionNumber, PartitionRef, TopicId } from '../../../proto/model/ids.ts';
import { type LeaderEpoch, leaderEpoch, type Offset } from '../../../proto/model/offset.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import { FairSemaphore, Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import { checkLeaderEpoch, highWatermarkUnknown, withLeaderHint } from '../hosted-partitions.ts';
import { type RequestContext, serveItems } from '../request.ts';
import type { FetchApiOptions } from './fetch-api.ts';
import type { PendingProof } from './leadership-prover.ts';
import { type OffsetAndEpoch, type ReadLevel, requiresLeader } from './partition-reader.ts';
import { findByTimestamp, findMaxTimestamp } from './timestamp-search.ts';

export interface OffsetQuery extends PartitionRef {
  /** A number is a timestamp, in milliseconds since the Unix epoch. */
  readonly target:
    | 'earliest'
    | 'earliest-local'
    | 'last-uploaded'
    | 'first-not-uploaded'
    | 'latest'
    | 'max-timestamp'
    | number
    | { readonly endOfEpoch: LeaderEpoch };
  /** Makes the log end at the high watermark instead of the last stable offset. */
  readonly readUncommitted?: boolean | undefined;
  /** If set, the query fails unless the partition is in this leader epoch. */
  readonly leaderEpoch?: LeaderEpoch | undefined;
}

interface OffsetsApiOptions extends FetchApiOptions {
  readonly inspector: BatchInspector;
}

export interface OffsetResult {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** Absent on failure, if no record is at or after the timestamp, and for a future epoch. */
  readonly position?: OffsetAndEpoch;
  readonly timestamp?: number;
  readonly failure?: Failure;
}

/** The state that the queries of one request share. */
interface Lookup {
  readonly context: RequestContext;
  readonly level: ReadLevel;
  readonly proofs: PendingProof[];
  /**
   * Limits the request's places in the broker-wide queue, so a small one never waits for thousands.
   */
  readonly queueSlots: Semaphore;
  /** Once aborted, no further timestamp search starts. */
  readonly searchCutoff: AbortController;
}

/**
 * Each timestamp search holds a read buffer, and one request may list every partition of a topic.
 */
const maxConcurrentSearches = 8;

export class OffsetsApi {
  readonly #options: OffsetsApiOptions;
  readonly #searches: FairSemaphore;
  /** Separate, so that a slow bucket delays no search in other topics. */
  readonly #remoteSearches: FairSemaphore;

  constructor(options: OffsetsApiOptions) {
    this.#options = options;
    const permits = { each: maxConcurrentSearches, total: 2 * maxConcurrentSearches };
    this.#searches = new FairSemaphore(options.clock, permits);
    this.#remoteSearches = new FairSemaphore(options.clock, permits);
  }

  /**
   * Resolves to one result per query, in order.
   *
   * On a busy disk, searching a wide topic can take longer than the deadline. Searches that have
   * not started by half-time fail with OVERLOADED. The client then gets the other results in time
   * and retries only the rest, so it always makes progress.
   */
  async list(
    context: RequestContext,
    queries: readonly OffsetQuery[],
    level: ReadLevel,
  ): Promise<OffsetResult[]> {
    const { clock } = this.#options;
    const lookup: Lookup = {
      context,
      level,
      proofs: [],
      queueSlots: new Semaphore(maxConcurrentSearches),
      searchCutoff: new AbortController(),
    };
    const stopSearching = (): void =>
      lookup.searchCutoff.abort(
        new HighwaterError('OVERLOADED', 'the disk was too busy to look up the timestamp in time'),
      );
    const cancel = (): void => {
      stopSearching();
      for (const proof of lookup.proofs) proof.cancel();
    };
    const hasSearches = queries.some(
      ({ target }) => typeof target === 'number' || target === 'max-timestamp',
    );
    const timer = hasSearches
      ? clock.after((context.deadlineMs - clock.now()) / 2, stopSearching)
      : undefined;
    listenForAbort(context.signal, cancel);
    try {
      return await serveItems(context, queries, (query) => this.#resolve(query, lookup));
    } finally {
      timer?.cancel();
      context.signal.removeEventListener('abort', cancel);
    }
  }

  async #resolve(query: OffsetQuery, lookup: Lookup): Promise<OffsetResult> {
    const { admission, partitions, prover } = this.#options;
    const { topicId, partition } = query;
    try {
      const found = admission.findPartition(lookup.context, 'describe', query);
      if (found.kind === 'failed') return { topicId, partition, failure: found.failure };
      const { topic, replica } = found;
      const epochFailure = checkLeaderEpoch(partitions, query, replica);
      if (epochFailure !== undefined) return { topicId, partition, failure: epochFailure };
      if (requiresLeader(lookup.level) && !replica.isLeader) {
        const failure = createFailure('NOT_LEADER', { details: partitions.leaderHint(query) });
        return { topicId, partition, failure };
      }
      if (lookup.level === 'linearizable') {
        const proof = prover.prove(replica, query);
        lookup.proofs.push(proof);
        await proof.done;
      }
      return { topicId: topic.topicId, partition, ...(await this.#locate(replica, query, lookup)) };
    } catch (caught) {
      return {
        topicId,
        partition,
        failure: errorToFailure(withLeaderHint(caught, partitions, query)),
      };
    }
  }

  async #locate(
    replica: Partition,
    { target, readUncommitted = false }: OffsetQuery,
    { context, queueSlots, searchCutoff }: Lookup,
  ): Promise<Pick<OffsetResult, 'position' | 'timestamp'>> {
    const { log, reader } = replica;
    if (reader.remote !== undefined && dependsOnManifest(target)) await reader.remote.refresh();
    const upTo = readUncommitted ? replica.highWatermark : reader.lastStableOffset;
    const isEndKnown =
      reader.latestOffset !== undefined &&
      (readUncommitted || log.transactions.lastStableOffset !== undefined);
    if (target === 'earliest') return { position: withEpoch(replica, reader.logStartOffset) };
    if (target === 'earliest-local')
      return { position: withEpoch(replica, reader.localStartOffset) };
    if (target === 'last-uploaded' || target === 'first-not-uploaded')
      return locateUploadedEnd(replica, target === 'last-uploaded' ? -1 : 0);
    if (typeof target === 'object') {
      const end = reader.endOfEpoch(target.endOfEpoch);
      return end === undefined ? {} : { position: { offset: end.offset, leaderEpoch: end.epoch } };
    }
    if (target === 'max-timestamp' && !isEndKnown) throw highWatermarkUnknown();
    if (target !== 'latest') {
      const principal = context.principal.name;
      const scope = { replica, principal, inspector: this.#options.inspector, upTo };
      const search = () =>
        target === 'max-timestamp' ? findMaxTimestamp(scope) : findByTimestamp(scope, target);
      const searches = reader.remote === undefined ? this.#searches : this.#remoteSearches;
      const found = await queueSlots.run(() =>
        searches.run(principal, search, searchCutoff.signal),
      );
      if (found !== undefined)
        return { position: withEpoch(replica, found.offset), timestamp: found.timestamp };
    }
    // A new leader cannot report "no such record" either: it may be above its high watermark.
    if (!isEndKnown) throw highWatermarkUnknown();
    return target === 'latest' ? { position: withEpoch(replica, upTo) } : {};
  }
}

/** Consumers ask for the end of an epoch after every election, so that must not need the bucket. */
function dependsOnManifest(target: OffsetQuery['target']): boolean {
  return target !== 'latest' && target !== 'earliest-local' && typeof target !== 'object';
}

function locateUploadedEnd(replica: Partition, delta: number): Pick<OffsetResult, 'position'> {
  const uploaded = replica.reader.remote?.uploaded;
  if (uploaded === undefined || uploaded.startOffset === uploaded.endOffset) return {};
  return { position: withEpoch(replica, (uploaded.endOffset + delta) as Offset) };
}

function withEpoch(replica: Partition, offset: Offset): OffsetAndEpoch {
  const previous = offset > replica.reader.logStartOffset ? ((offset - 1) as Offset) : offset;
  return { offset, leaderEpoch: replica.reader.epochAt(previous) ?? leaderEpoch(0) };
}
