import { latencyBucketsMs } from '../../../proto/console/latency-buckets.ts';

/** How long things took, by class; grows only. */
export class LatencyHistogram {
  readonly bounds = latencyBucketsMs;
  /** The last class has no upper bound. */
  readonly counts: number[] = Array.from({ length: latencyBucketsMs.length + 1 }, () => 0);
  sum = 0;

  observe(ms: number): void {
    let index = 0;
    while (index < latencyBucketsMs.length && ms > (latencyBucketsMs[index] ?? 0)) index++;
    this.counts[index] = (this.counts[index] ?? 0) + 1;
    this.sum += ms;
  }
}
