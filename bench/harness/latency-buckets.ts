/**
 * A logarithmic latency histogram with 16 buckets per doubling (4.4% resolution). It is small
 * enough to print, and `ToolHost.java` uses the same buckets for Kafka.
 */

/** Bucket `b` counts latencies in [2^(b/16), 2^((b+1)/16)) microseconds. */
export type LatencyBucket = readonly [bucket: number, count: number];

const perDoubling = 16;

/** Returns a bucket's lower bound in ms. */
export function bucketStartMs(bucket: number): number {
  return 2 ** (bucket / perDoubling) / 1000;
}

export class LatencyBuckets {
  readonly #counts = new Map<number, number>();

  record(ms: number): void {
    this.#add(Math.floor(Math.log2(Math.max(1, ms * 1000)) * perDoubling), 1);
  }

  /** Merges in the counts of another histogram. */
  add(buckets: readonly LatencyBucket[]): void {
    for (const [bucket, count] of buckets) this.#add(bucket, count);
  }

  /** The non-empty buckets, in ascending order of latency. */
  get all(): LatencyBucket[] {
    return [...this.#counts].sort(([a], [b]) => a - b);
  }

  #add(bucket: number, count: number): void {
    this.#counts.set(bucket, (this.#counts.get(bucket) ?? 0) + count);
  }
}
