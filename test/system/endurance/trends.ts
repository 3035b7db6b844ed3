/** Decides whether what a cluster uses has levelled off. */
import { median } from '../../../tools/lib/report/figures.ts';

export interface Gauge {
  /**
   * How a period's samples are summarized. Use `lowest` for a figure that garbage collection or
   * compaction keeps reducing: its minimum rises only if something leaks.
   */
  readonly by: 'lowest' | 'median';
  /** Growth up to this much is noise, however small the figure. */
  readonly noise: number;
}

export interface Trend {
  /** The figure of each third of the run. The first includes the warm-up, and is not judged. */
  readonly thirds: readonly number[];
  readonly isLevel: boolean;
}

/** Something that grows steadily from zero rises by at least two thirds from one to the next. */
const maxGrowth = 0.1;

export function judgeTrend(samples: readonly number[], { by, noise }: Gauge): Trend {
  const thirds = [0, 1, 2].map((third) => {
    const [from, to] = [third, third + 1].map((edge) => Math.round((edge * samples.length) / 3));
    const period = samples.slice(from, to);
    if (period.length === 0) return Number.NaN;
    return by === 'lowest' ? Math.min(...period) : median(period);
  });
  const [, middle = Number.NaN, last = Number.NaN] = thirds;
  return { thirds, isLevel: last - middle <= Math.max(noise, maxGrowth * middle) };
}
