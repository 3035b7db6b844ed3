/**
 * Draws the tail of a partition's log as one bar per replica on a shared offset scale. Each bar has
 * three segments: stored below the high watermark, stored above it, and only in memory (hatched). A
 * vertical line marks the high watermark.
 */
import type { PartitionView } from '../core/cluster-state.ts';
import { formatCount, plural } from '../core/format.ts';
import { chooseScale, type OffsetScale, scalePosition } from '../core/offset-scale.ts';
import {
  partitionProgress,
  recordsBehind,
  replicaRole,
  roleLabels,
} from '../core/partition-health.ts';
import { store } from '../store.ts';

/** Chooses the scale for a partition, and remembers it so that it changes smoothly. */
export function nextScale(view: PartitionView): OffsetScale {
  const scale = chooseScale(view, store.history.scales.get(view.key));
  store.history.scales.set(view.key, scale.to - scale.from);
  return scale;
}

export function ReplicaBars({
  view,
  scale,
}: {
  readonly view: PartitionView;
  readonly scale: OffsetScale;
}) {
  const watermark = partitionProgress(view)?.watermark ?? 0;
  return (
    <div class="gap" role="img" aria-label={ariaLabel(view)}>
      {view.row.replicas.map((node) => {
        const { logStart = 0, storedEnd = 0, logEnd = 0 } = view.replicas.get(node) ?? {};
        const safeEnd = Math.min(storedEnd, watermark);
        const span = (from: number, to: number) =>
          spanStyle(scalePosition(scale, Math.max(logStart, from)), scalePosition(scale, to));
        return (
          <div
            key={node}
            class={`lane lane-${replicaRole(view, node)}${isReporting(node) ? '' : ' lane-silent'}`}
          >
            <i class="bar-safe" style={span(logStart, safeEnd)} />
            <i class="bar-stored" style={span(safeEnd, storedEnd)} />
            <i class="bar-appended" style={span(storedEnd, logEnd)} />
          </div>
        );
      })}
      <div class="gap-line" style={{ left: percent(scalePosition(scale, watermark)) }} />
    </div>
  );
}

export function Legend() {
  return (
    <p class="legend">
      <span class="key">
        <i class="key-safe" />
        committed
      </span>
      <span class="key">
        <i class="key-stored" />
        stored, not yet committed
      </span>
      <span class="key">
        <i class="key-appended" />
        in memory only
      </span>
      <span class="key">
        <i class="key-line" />
        high watermark
      </span>
      <span>★ leader · × out of sync · ~ eligible leader</span>
    </p>
  );
}

/** Whether the node has reported its offsets recently. */
export function isReporting(node: number): boolean {
  return (store.cluster.nodes.find(({ id }) => id === node)?.statsAgeMs ?? Infinity) < 1_500;
}

export function roleLabel(view: PartitionView, node: number): string {
  return `${store.isHealthKnown ? '' : 'was '}${roleLabels[replicaRole(view, node)]}`;
}

/** Positions an element between two fractions of its parent's width. */
export function spanStyle(from: number, to: number) {
  return { left: percent(from), width: percent(Math.max(0, to - from)) };
}

function percent(fraction: number): string {
  return `${(fraction * 100).toFixed(2)}%`;
}

function ariaLabel(view: PartitionView): string {
  const progress = partitionProgress(view);
  if (progress === undefined) return 'no offsets reported yet';
  const { logEnd, watermark } = progress;
  const replicas = view.row.replicas.map((node) => {
    const behind = recordsBehind(view, node);
    return `node ${node} ${roleLabel(view, node)}${behind > 0 ? `, ${plural(behind, 'record')} behind` : ''}`;
  });
  return [
    `log end offset ${formatCount(logEnd)}, high watermark ${formatCount(watermark)}`,
    ...replicas,
  ].join('; ');
}
