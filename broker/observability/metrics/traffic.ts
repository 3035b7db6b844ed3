/**
 * Client traffic statistics since start-up, read by `/metrics` and the web console. They are
 * updated per message, never per record, to keep the data path fast.
 */
import { latencyBucketsMs } from '../../../proto/console/latency-buckets.ts';
import type { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';

export class TrafficStats {
  producedBytes = 0;
  producedRecords = 0;
  /** Bytes sent to consumers. Excludes replication. */
  fetchedBytes = 0;
  /** Latency of produce requests, unary and streamed. */
  readonly produceMs = new LatencyHistogram();
  /** Latency of unary requests, by method. */
  readonly requestMs = new Map<string, LatencyHistogram>();
  #unsentReads: MemoryBudget | undefined;

  /** Bytes read from disk for consumers and still waiting to be sent. */
  get unsentBytes(): number {
    return this.#unsentReads?.used ?? 0;
  }

  trackUnsentReads(budget: MemoryBudget): void {
    this.#unsentReads = budget;
  }

  recordProduce(bytes: number, records: number): void {
    this.producedBytes += bytes;
    this.producedRecords += records;
  }

  recordFetch(bytes: number): void {
    this.fetchedBytes += bytes;
  }
}

export class LatencyHistogram {
  readonly bounds = latencyBucketsMs;
  /** Observations per bucket. The last bucket has no upper bound. */
  readonly counts: number[] = Array.from({ length: latencyBucketsMs.length + 1 }, () => 0);
  sum = 0;

  observe(ms: number): void {
    let index = 0;
    while (index < latencyBucketsMs.length && ms > (latencyBucketsMs[index] ?? 0)) index++;
    this.counts[index] = (this.counts[index] ?? 0) + 1;
    this.sum += ms;
  }
}
