/**
 * Chooses the offset range of the replica bars: just wide enough to span the slowest in-sync
 * replica and the log end. An out-of-sync replica is included too, unless it is far behind.
 */
import type { PartitionView } from './cluster-state.ts';

export interface OffsetScale {
  /** Offset at the left edge. */
  readonly from: number;
  /** Offset at the right edge. */
  readonly to: number;
}

const minWidth = 20;
const maxShownLag = 400;

/** Keeps `previousWidth` while it is suitable, so that the bars do not jump between updates. */
export function chooseScale(view: PartitionView, previousWidth: number | undefined): OffsetScale {
  let to = 0;
  let low = Number.POSITIVE_INFINITY;
  for (const node of view.row.replicas) {
    const replica = view.replicas.get(node);
    if (replica === undefined) continue;
    const isInSync = view.row.isr.includes(node) || node === view.row.leader;
    if (!isInSync && view.row.leader !== null) continue;
    to = Math.max(to, replica.logEnd);
    low = Math.min(low, replica.storedEnd, replica.watermark);
  }
  for (const node of view.row.replicas) {
    const end = view.replicas.get(node)?.storedEnd ?? to;
    if (to - end <= maxShownLag) low = Math.min(low, end);
  }
  const needed = niceCeiling(Math.max(minWidth, (to - Math.min(low, to)) * 1.25));
  const width =
    previousWidth !== undefined && needed <= previousWidth && previousWidth <= needed * 10
      ? previousWidth
      : needed;
  return to < width ? { from: 0, to: width } : { from: to - width, to };
}

/** Maps an offset to a position from 0 to 1. */
export function scalePosition({ from, to }: OffsetScale, offset: number): number {
  return Math.min(1, Math.max(0, (offset - from) / (to - from)));
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
export function niceCeiling(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  for (const step of [1, 2, 5, 10]) if (step * power >= value) return step * power;
  return 10 * power;
}

/** Positions an element between two fractions of its parent's width. */
export function spanStyle(from: number, to: number) {
  const percent = (fraction: number): string => `${(fraction * 100).toFixed(2)}%`;
  return { left: percent(from), width: percent(Math.max(0, to - from)) };
}
