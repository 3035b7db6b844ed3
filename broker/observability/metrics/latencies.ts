import { latencyBoundsMs } from '../../../proto/console/latency-bounds.ts';

/** How long things took, by class; grows only. */
export class Latencies {
  readonly bounds = latencyBoundsMs;
  /** The last class has no upper bound. */
  readonly counts: number[] = Array.from({ length: latencyBoundsMs.length + 1 }, () => 0);
  sum = 0;

  add(ms: number): void {
    let index = 0;
    while (index < latencyBoundsMs.length && ms > (latencyBoundsMs[index] ?? 0)) index++;
    this.counts[index] = (this.counts[index] ?? 0) + 1;
    this.sum += ms;
  }
}
