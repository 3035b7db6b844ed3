/** ListOffsets: the start or end of a partition, or the offset for a timestamp. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, type Offset } from '../../../proto/model/offset.ts';
import { listenForAbort } from '../../../proto/runtime/abort.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { Partition } from '../../replication/partition.ts';
import { highWatermarkUnknown, type PartitionRef, withLeaderHint } from '../hosted-partitions.ts';
import { createFailure, errorToFailure, type Failure, type RequestContext } from '../request.ts';
import type { FetchApiOptions } from './fetch-api.ts';
import type { PendingProof } from './leadership-prover.ts';
import { type OffsetAndEpoch, type ReadLevel, requiresLeader } from './partition-reader.ts';

export interface OffsetQuery extends PartitionRef {
  /** A number is a timestamp, in milliseconds since the Unix epoch. */
  readonly target: 'earliest' | 'latest' | number;
}

export interface OffsetResult {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** Absent on failure, and if no record is at or after the timestamp. */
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
  readonly #options: FetchApiOptions;
  readonly #searches = new Semaphore(maxConcurrentSearches);

  constructor(options: FetchApiOptions) {
    this.#options = options;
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
    const hasSearches = queries.some(({ target }) => typeof target === 'number');
    const timer = hasSearches
      ? clock.after((context.deadlineMs - clock.now()) / 2, stopSearching)
      : undefined;
    listenForAbort(context.signal, cancel);
    try {
      return await Promise.all(queries.map((query) => this.#resolve(query, lookup)));
    } finally {
      timer?.cancel();
      context.signal.removeEventListener('abort', cancel);
    }
  }

  async #resolve(query: OffsetQuery, lookup: Lookup): Promise<OffsetResult> {
    const { admission, partitions, prover } = this.#options;
    const { topicId, partition } = query;
    try {
      const found = partitions.find(query);
      if (found.kind === 'failed') return { topicId, partition, failure: found.failure };
      const { topic, replica } = found;
      admission.authorize(lookup.context, 'describe', { kind: 'topic', name: topic.name });
      if (requiresLeader(lookup.level) && !replica.isLeader) {
        const failure = createFailure('NOT_LEADER', { facts: partitions.leaderHint(query) });
        return { topicId, partition, failure };
      }
      if (lookup.level === 'linearizable') {
        const proof = prover.prove(replica);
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
    { target }: OffsetQuery,
    { queueSlots, searchCutoff }: Lookup,
  ): Promise<Pick<OffsetResult, 'position' | 'timestamp'>> {
    const { log, highWatermark, latestOffset } = replica;
    if (target === 'earliest') return { position: withEpoch(replica, log.startOffset) };
    if (target !== 'latest') {
      const search = () => log.findTimestamp(target, highWatermark);
      const found = await queueSlots.run(() => this.#searches.run(search, searchCutoff.signal));
      if (found !== undefined)
        return { position: withEpoch(replica, found.offset), timestamp: found.timestamp };
    }
    // A new leader cannot report "no such record" either: it may be above its high watermark.
    if (latestOffset === undefined) throw highWatermarkUnknown();
    return target === 'latest' ? { position: withEpoch(replica, latestOffset) } : {};
  }
}

function withEpoch(replica: Partition, offset: Offset): OffsetAndEpoch {
  const previous = offset > replica.log.startOffset ? ((offset - 1) as Offset) : offset;
  return { offset, leaderEpoch: replica.epochAt(previous) ?? leaderEpoch(0) };
}
