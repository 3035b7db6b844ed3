/**
 * Rates and latencies of the cluster from the totals that nodes tell. A node that restarted begins its
 * totals anew: what shrank counts from zero.
 */
import { latencyPercentile } from '../../../proto/console/latency-buckets.ts';
import type { NodeRow, NodeStats } from '../../../proto/console/messages.ts';

export interface RateSample {
  /** Wall clock of the serving node, milliseconds. */
  readonly wallMs: number;
  readonly writtenBytesPerSecond: number;
  readonly writtenRecordsPerSecond: number;
  readonly readBytesPerSecond: number;
  /** Of produce requests answered since the sample before; undefined if there were none. */
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
}

export interface RateMeter {
  samples: RateSample[];
  lastWallMs: number;
  readonly last: Map<number, NodeStats>;
}

/** Two minutes, a sample each second. */
const samplesMax = 120;
const sampleMs = 950;
/** A node that was silent for longer is measured anew: what it did meanwhile was not done in one second. */
const silentMsMax = 2_000;

export function createRateMeter(): RateMeter {
  return { samples: [], lastWallMs: 0, last: new Map() };
}

/** Takes the present totals; returns whether a sample was added. */
export function measure(meter: RateMeter, nodes: readonly NodeRow[], wallMs: number): boolean {
  const elapsed = wallMs - meter.lastWallMs;
  // The clock of the node was set back: samples of a time to come would stand in the way.
  const isBack = elapsed < 0;
  if (isBack) meter.samples = [];
  else if (elapsed < sampleMs) return false;
  const isFirst = meter.lastWallMs === 0 || isBack || elapsed > 10_000;
  meter.lastWallMs = wallMs;
  const sum = { bytes: 0, records: 0, read: 0, counts: [] as number[] };
  for (const { id, figures, heardMs } of nodes) {
    if (figures === null || heardMs === null || heardMs > silentMsMax) {
      meter.last.delete(id);
      continue;
    }
    const was = meter.last.get(id);
    meter.last.set(id, figures);
    if (was === undefined) continue;
    sum.bytes += grown(figures.producedBytes, was.producedBytes);
    sum.records += grown(figures.producedRecords, was.producedRecords);
    sum.read += grown(figures.fetchedBytes, was.fetchedBytes);
    figures.produceMs.forEach((count, index) => {
      sum.counts[index] = (sum.counts[index] ?? 0) + grown(count, was.produceMs[index] ?? 0);
    });
  }
  if (isFirst) return false;
  const seconds = elapsed / 1_000;
  meter.samples.push({
    wallMs,
    writtenBytesPerSecond: sum.bytes / seconds,
    writtenRecordsPerSecond: sum.records / seconds,
    readBytesPerSecond: sum.read / seconds,
    p50Ms: latencyPercentile(sum.counts, 0.5),
    p99Ms: latencyPercentile(sum.counts, 0.99),
  });
  meter.samples.splice(0, Math.max(0, meter.samples.length - samplesMax));
  return true;
}

function grown(is: number, was: number): number {
  return is >= was ? is - was : is;
}
