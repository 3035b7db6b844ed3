/**
 * Computes cluster throughput and latency from the nodes' cumulative counters. A counter that
 * decreases is treated as reset by a restart.
 */
import { latencyPercentile } from '../../../../proto/model/cluster/latency-buckets.ts';
import type { NodeRow, NodeStats } from '../../messages.ts';

export interface RateSample {
  /** Wall clock of the serving node, milliseconds. */
  readonly timestampMs: number;
  readonly writtenBytesPerSecond: number;
  readonly writtenRecordsPerSecond: number;
  readonly readBytesPerSecond: number;
  /** Median produce latency since the previous sample, or undefined if there were no requests. */
  readonly p50Ms: number | undefined;
  readonly p99Ms: number | undefined;
}

export interface RateMeter {
  samples: RateSample[];
  lastWallMs: number;
  readonly last: Map<number, NodeStats>;
}

/** Two minutes, a sample each second. */
const maxSamples = 120;
const sampleMs = 950;
/** After a longer gap a node's baseline is reset, or its backlog would appear as a spike. */
const maxStatsAgeMs = 2_000;

export function createRateMeter(): RateMeter {
  return { samples: [], lastWallMs: 0, last: new Map() };
}

/** Records the current counters. Returns whether a sample was added. */
export function sampleRates(
  meter: RateMeter,
  nodes: readonly NodeRow[],
  timestampMs: number,
): boolean {
  const elapsed = timestampMs - meter.lastWallMs;
  // If the node's clock went backwards, drop the samples that now lie in the future.
  const hasClockRewound = elapsed < 0;
  if (hasClockRewound) meter.samples = [];
  else if (elapsed < sampleMs) return false;
  const isFirst = meter.lastWallMs === 0 || hasClockRewound || elapsed > 10_000;
  meter.lastWallMs = timestampMs;
  const sum = { bytes: 0, records: 0, read: 0, counts: [] as number[] };
  for (const { id, stats, statsAgeMs } of nodes) {
    if (stats === null || statsAgeMs === null || statsAgeMs > maxStatsAgeMs) {
      meter.last.delete(id);
      continue;
    }
    const previous = meter.last.get(id);
    meter.last.set(id, stats);
    if (previous === undefined) continue;
    sum.bytes += counterDelta(stats.producedBytes, previous.producedBytes);
    sum.records += counterDelta(stats.producedRecords, previous.producedRecords);
    sum.read += counterDelta(stats.fetchedBytes, previous.fetchedBytes);
    stats.produceMs.forEach((count, index) => {
      sum.counts[index] =
        (sum.counts[index] ?? 0) + counterDelta(count, previous.produceMs[index] ?? 0);
    });
  }
  if (isFirst) return false;
  const seconds = elapsed / 1_000;
  meter.samples.push({
    timestampMs,
    writtenBytesPerSecond: sum.bytes / seconds,
    writtenRecordsPerSecond: sum.records / seconds,
    readBytesPerSecond: sum.read / seconds,
    p50Ms: latencyPercentile(sum.counts, 0.5),
    p99Ms: latencyPercentile(sum.counts, 0.99),
  });
  meter.samples.splice(0, Math.max(0, meter.samples.length - maxSamples));
  return true;
}

export function counterDelta(current: number, previous: number): number {
  return current >= previous ? current - previous : current;
}
