/**
 * Upper bounds of the latency histogram buckets, from a page cache write to a stalled disk. From
 * 0.5 ms to 1 s, each bucket is at most a third of its upper bound wide.
 */
export const latencyBucketsMs: readonly number[] = [
  0.25, 0.5, 0.75, 1, 1.5, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 768,
  1024, 2048, 4096, 8192, 16_384,
];

/**
 * Estimates a quantile (0 to 1) by interpolating within its bucket. `counts` ends with an extra
 * overflow bucket. Returns undefined for an empty histogram.
 */
export function latencyPercentile(counts: readonly number[], quantile: number): number | undefined {
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return undefined;
  let below = 0;
  for (const [index, count] of counts.entries()) {
    if (count > 0 && below + count >= total * quantile) {
      const from = latencyBucketsMs[index - 1] ?? 0;
      const to = latencyBucketsMs[index] ?? from;
      return from + (to - from) * ((total * quantile - below) / count);
    }
    below += count;
  }
  return latencyBucketsMs.at(-1);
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
