/** Counts latencies from 1 µs to three minutes in buckets that are 1% wide. */

/** In milliseconds. */
export interface Percentiles {
  /** The number of latencies that they are taken from. */
  readonly count: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

const growth = 1.01;
const logGrowth = Math.log(growth);
const bucketCount = 1_920;

export class LatencyHistogram {
  /** Can be sent to another process, and passed to `merge` there. */
  readonly counts = new Float64Array(bucketCount);

  static merge(parts: readonly Float64Array[]): LatencyHistogram {
    const merged = new LatencyHistogram();
    for (const part of parts) part.forEach((count, bucket) => merged.#add(bucket, count));
    return merged;
  }

  record(ms: number): void {
    const bucket = Math.round(Math.log(Math.max(1, ms * 1_000)) / logGrowth);
    this.#add(Math.min(bucket, bucketCount - 1), 1);
  }

  /** Returns undefined if nothing was recorded. */
  percentiles(): Percentiles | undefined {
    const total = this.counts.reduce((sum, count) => sum + count, 0);
    if (total === 0) return undefined;
    const at = (share: number): number => {
      let remaining = Math.ceil(share * total);
      const bucket = this.counts.findIndex((count) => (remaining -= count) <= 0);
      return Number((growth ** bucket / 1_000).toPrecision(3));
    };
    return { count: total, p50: at(0.5), p90: at(0.9), p99: at(0.99), p999: at(0.999), max: at(1) };
  }

  #add(bucket: number, count: number): void {
    this.counts[bucket] = (this.counts[bucket] ?? 0) + count;
  }
}
