/** Counts latencies from 1 µs to three minutes in buckets that are 1% wide. */

const shares = { p50: 0.5, p90: 0.9, p99: 0.99, p999: 0.999 };
/** With fewer latencies beyond it, a percentile is mostly chance. */
const minBeyond = 10;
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

  /** In milliseconds: `max`, and those of `p50`, `p90`, `p99` and `p999` that have enough samples. */
  percentiles(): Record<string, number> {
    const total = this.counts.reduce((sum, count) => sum + count, 0);
    if (total === 0) return {};
    const at = (share: number): number => {
      let remaining = Math.ceil(share * total);
      const bucket = this.counts.findIndex((count) => (remaining -= count) <= 0);
      return Number((growth ** bucket / 1_000).toPrecision(3));
    };
    const known = Object.entries(shares)
      .filter(([, share]) => total - Math.ceil(share * total) >= minBeyond)
      .map(([name, share]) => [name, at(share)] as const);
    return { ...Object.fromEntries(known), max: at(1) };
  }

  #add(bucket: number, count: number): void {
    this.counts[bucket] = (this.counts[bucket] ?? 0) + count;
  }
}
