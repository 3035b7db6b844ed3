/**
 * Combines the offset queries of one tick into one ListOffsets request per broker, so that opening
 * a topic with a thousand partitions costs one request per leader.
 */
import {
  fetchService,
  type OffsetQuery,
  type OffsetResult,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { raceAbort } from '../waiting.ts';
import { SharedBackoff } from './shared-backoff.ts';

/** A request that collects queries until the end of the tick. */
interface PendingRequest {
  readonly queries: OffsetQuery[];
  readonly results: Promise<readonly OffsetResult[]>;
  /** One abortable promise per signal, because adding an abort listener takes linear time. */
  readonly resultsBySignal: Map<AbortSignal, PendingRequest['results']>;
}

/** With `linearizable`, the broker proves that it is still the leader before it responds. */
export type OffsetLevel = 'leader' | 'linearizable';

/** Long enough to connect, and for the broker to confirm that it still leads. A timed-out attempt is retried. */
export const listOffsetsTimeoutMs = 5_000;
const backoff = { minMs: 20, maxMs: 500 };
/** Further queries go into additional, concurrent requests. */
const maxQueriesPerRequest = 1_000;

/** Shared by all readers of one client. */
export class ListOffsetsBatcher {
  readonly #channels: ConnectionPool;
  readonly #runtime: ClientRuntime;
  readonly #pending = new Map<string, PendingRequest>();
  readonly #backoffs = new WeakMap<AbortSignal, SharedBackoff>();

  constructor(channels: ConnectionPool, runtime: ClientRuntime) {
    this.#channels = channels;
    this.#runtime = runtime;
  }

  /** Makes one attempt. A partition error is part of the result; a failed request rejects. */
  async query(
    address: string,
    query: OffsetQuery,
    { level, signal }: { readonly level: OffsetLevel; readonly signal?: AbortSignal },
  ): Promise<OffsetResult> {
    const pending = this.#requestFor(address, level);
    const index = pending.queries.push(query) - 1;
    const result = (await abortableResults(pending, signal))[index];
    if (result !== undefined) return result;
    throw new HighwaterError(
      'INTERNAL',
      `the ListOffsets response has no result for partition ${query.partition}`,
    );
  }

  /**
   * Waits before a retry. Queries with the same signal wake together, so they are batched again.
   */
  backOff(failures: number, signal: AbortSignal): Promise<void> {
    const shared = this.#backoffs.getOrInsertComputed(
      signal,
      () => new SharedBackoff(this.#runtime, backoff, signal),
    );
    return shared.wait(failures);
  }

  #requestFor(address: string, level: OffsetLevel): PendingRequest {
    const key = `${level} ${address}`;
    const existing = this.#pending.get(key);
    if (existing !== undefined && existing.queries.length < maxQueriesPerRequest) return existing;
    const queries: OffsetQuery[] = [];
    const results = endOfTick(this.#runtime.clock).then(async () => {
      this.#pending.delete(key);
      const request = { partitions: queries, level };
      const limits = { timeoutMs: listOffsetsTimeoutMs };
      return (await this.#channels.call(address, fetchService.listOffsets, request, limits))
        .partitions;
    });
    const pending: PendingRequest = { queries, results, resultsBySignal: new Map() };
    this.#pending.set(key, pending);
    return pending;
  }
}

function abortableResults(
  pending: PendingRequest,
  signal: AbortSignal | undefined,
): PendingRequest['results'] {
  if (signal === undefined) return pending.results;
  return pending.resultsBySignal.getOrInsertComputed(signal, () =>
    raceAbort(pending.results, signal),
  );
}
