/** An HdrHistogram of latencies from 1 µs to 1 minute, with three significant figures. */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';

export interface LatencySummary {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

const maxMicroseconds = 60_000_000;

export class LatencyHistogram {
  readonly #histogram: RecordableHistogram = createHistogram({
    lowest: 1,
    highest: maxMicroseconds,
    figures: 3,
  });

  record(ms: number): void {
    this.#histogram.record(Math.min(maxMicroseconds, Math.max(1, Math.round(ms * 1000))));
  }

  /** Returns the percentiles in milliseconds. */
  summary(): LatencySummary {
    const histogram = this.#histogram;
    const percentileMs = (percent: number): number => histogram.percentile(percent) / 1000;
    return {
      count: histogram.count,
      p50: percentileMs(50),
      p99: percentileMs(99),
      p999: percentileMs(99.9),
      max: histogram.max / 1000,
    };
  }
}

const monotonicOriginMs = monotonicMs() - performance.now();

/** Monotonic time in milliseconds that is comparable between processes on one machine. */
export function sharedNow(): number {
  return monotonicOriginMs + performance.now();
}

function monotonicMs(): number {
  const [seconds, nanoseconds] = process.hrtime();
  return seconds * 1e3 + nanoseconds / 1e6;
}
