/** Recent leader, ISR and lag history per partition, as observed since the page was opened. */
import type { ClusterState, PartitionView } from './cluster-state.ts';

/** A period with an unchanged leader and ISR. It lasts until the next period starts. */
export interface LeadershipPeriod {
  readonly fromMs: number;
  readonly leader: number | null;
  readonly isr: readonly number[];
}

/** Distances from the log end, in records. */
export interface LagSample {
  readonly timestampMs: number;
  readonly watermarkBehind: number;
  /** Lag of each node's stored end. */
  readonly storedBehind: ReadonlyMap<number, number>;
}

export interface PartitionHistory {
  readonly periods: Map<string, LeadershipPeriod[]>;
  readonly lag: Map<string, LagSample[]>;
  /** The offset range last drawn for each partition, as a width. */
  readonly scales: Map<string, number>;
  /** This and `timestampMs` are copied from the last recorded state. */
  partitionSetVersion: number;
  timestampMs: number;
}

export const historyMs = 120_000;
const maxPeriods = 100;
/** With more partitions than this, lag is sampled only for the one on display. */
const maxSampledPartitions = 64;

export function createHistory(): PartitionHistory {
  return {
    periods: new Map(),
    lag: new Map(),
    scales: new Map(),
    partitionSetVersion: 0,
    timestampMs: 0,
  };
}

/** Records the current state. The lag of `focusedKey` is always sampled. */
export function recordHistory(
  history: PartitionHistory,
  state: ClusterState,
  focusedKey: string | undefined,
): void {
  if (history.partitionSetVersion !== state.partitionSetVersion) pruneDeleted(history, state);
  if (state.timestampMs < history.timestampMs) {
    // The node's clock went backwards. Samples from the future would not expire.
    history.periods.clear();
    history.lag.clear();
  }
  history.timestampMs = state.timestampMs;
  for (const view of state.ordered) {
    recordPeriod(history, view, state.timestampMs);
    if (state.ordered.length <= maxSampledPartitions || view.key === focusedKey)
      recordLag(history, view, state.timestampMs);
  }
}

/** Prevents unbounded growth in a page that stays open for days. */
function pruneDeleted(
  history: PartitionHistory,
  { partitionSetVersion, ordered }: ClusterState,
): void {
  // A node that has just started briefly reports no partitions at all.
  if (ordered.length === 0) return;
  history.partitionSetVersion = partitionSetVersion;
  const present = new Set(ordered.map(({ key }) => key));
  for (const map of [history.periods, history.lag, history.scales])
    for (const key of map.keys()) if (!present.has(key)) map.delete(key);
}

function recordPeriod(
  { periods }: PartitionHistory,
  view: PartitionView,
  timestampMs: number,
): void {
  const { leader, isr } = view.row;
  const known = periods.get(view.key);
  const last = known?.at(-1);
  if (last !== undefined && last.leader === leader && sameMembers(last.isr, isr)) return;
  if (known === undefined) periods.set(view.key, [{ fromMs: timestampMs, leader, isr }]);
  else {
    known.push({ fromMs: timestampMs, leader, isr });
    known.splice(0, Math.max(0, known.length - maxPeriods));
  }
}

function recordLag({ lag }: PartitionHistory, view: PartitionView, timestampMs: number): void {
  // Ignore the retained offsets of former replicas.
  const replicas = [...view.replicas].filter(([node]) => view.row.replicas.includes(node));
  let end = 0;
  for (const [, replica] of replicas) end = Math.max(end, replica.logEnd);
  const leading = view.row.leader === null ? undefined : view.replicas.get(view.row.leader);
  let watermark = leading?.watermark ?? 0;
  if (leading === undefined)
    for (const [, replica] of replicas) watermark = Math.max(watermark, replica.watermark);
  const storedBehind = new Map(
    replicas.map(([node, replica]) => [node, end - replica.storedEnd] as const),
  );
  const samples = lag.getOrInsert(view.key, []);
  samples.push({ timestampMs, watermarkBehind: end - watermark, storedBehind });
  const expiredCount = samples.findIndex((sample) => sample.timestampMs > timestampMs - historyMs);
  if (expiredCount > 0) samples.splice(0, expiredCount);
}

function sameMembers(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((node) => b.includes(node));
}
