/**
 * Draws the tail of a partition's log as one bar per replica on a shared offset scale. Each bar has
 * three segments: stored below the high watermark, stored above it, and only in memory (hatched). A
 * vertical line marks the high watermark.
 */

import type { PartitionView, ReplicaProgress } from '../core/cluster-state.ts';
import { formatCount, plural } from '../core/format.ts';
import { chooseScale, type OffsetScale, scalePosition } from '../core/offset-scale.ts';
import {
  partitionProgress,
  replicaRole,
  roleLabels,
  uncommittedCount,
} from '../core/partition-health.ts';
import { make, setAttribute } from '../dom.ts';
import type { PageState } from '../page-state.ts';

interface Lane {
  readonly element: HTMLElement;
  readonly safe: HTMLElement;
  readonly stored: HTMLElement;
  readonly appended: HTMLElement;
}

export class ReplicaBars {
  readonly element = make('div', { class: 'gap', role: 'img' });
  readonly #lanes = new Map<number, Lane>();
  readonly #watermarkLine = make('div', { class: 'gap-line' });
  readonly #state: PageState;
  #scale: OffsetScale = { from: 0, to: 1 };

  constructor(state: PageState) {
    this.#state = state;
    this.element.append(this.#watermarkLine);
  }

  get scale(): OffsetScale {
    return this.#scale;
  }

  update(view: PartitionView): void {
    this.#scale = chooseScale(view, this.#state.history.scales.get(view.key));
    this.#state.history.scales.set(view.key, this.#scale.to - this.#scale.from);
    const watermark = partitionProgress(view)?.watermark ?? 0;
    this.#syncLanes(view.row.replicas);
    for (const node of view.row.replicas) this.#draw(view, node, watermark);
    this.#watermarkLine.style.left = percent(scalePosition(this.#scale, watermark));
    setAttribute(this.element, 'aria-label', ariaLabel(view));
  }

  #syncLanes(nodes: readonly number[]): void {
    for (const [node, lane] of this.#lanes) {
      if (nodes.includes(node)) continue;
      lane.element.remove();
      this.#lanes.delete(node);
    }
    for (const node of nodes) {
      if (this.#lanes.has(node)) continue;
      const lane = createLane();
      this.#lanes.set(node, lane);
      this.element.insertBefore(lane.element, this.#watermarkLine);
    }
  }

  #draw(view: PartitionView, node: number, watermark: number): void {
    const lane = this.#lanes.get(node);
    if (lane === undefined) return;
    const replica = view.replicas.get(node);
    const isLive = isReporting(this.#state, node);
    setAttribute(
      lane.element,
      'class',
      `lane lane-${replicaRole(view, node)}${isLive ? '' : ' lane-silent'}`,
    );
    drawBars(lane, replica, watermark, this.#scale);
  }
}

/** Whether the node has reported its offsets recently. */
export function isReporting(state: PageState, node: number): boolean {
  const row = state.cluster.nodes.find((candidate) => candidate.id === node);
  return row?.statsAgeMs !== undefined && row.statsAgeMs !== null && row.statsAgeMs < 1_500;
}

function createLane(): Lane {
  const safe = make('i', { class: 'bar-safe' });
  const stored = make('i', { class: 'bar-stored' });
  const appended = make('i', { class: 'bar-appended' });
  const element = make('div', { class: 'lane' }, safe, stored, appended);
  return { element, safe, stored, appended };
}

function drawBars(
  { safe, stored, appended }: Lane,
  replica: ReplicaProgress | undefined,
  watermark: number,
  scale: OffsetScale,
): void {
  const storedEnd = replica?.storedEnd ?? 0;
  const logEnd = replica?.logEnd ?? 0;
  const start = scalePosition(scale, replica?.logStart ?? 0);
  const safeTo = scalePosition(scale, Math.min(storedEnd, watermark));
  const storedTo = scalePosition(scale, storedEnd);
  positionBar(safe, start, safeTo);
  positionBar(stored, Math.max(start, safeTo), storedTo);
  positionBar(appended, Math.max(start, storedTo), scalePosition(scale, logEnd));
}

function positionBar(bar: HTMLElement, from: number, to: number): void {
  const width = Math.max(0, to - from);
  bar.style.left = percent(from);
  bar.style.width = percent(width);
}

function percent(fraction: number): string {
  return `${(fraction * 100).toFixed(2)}%`;
}

/** Describes the chart for screen readers. */
function ariaLabel(view: PartitionView): string {
  const progress = partitionProgress(view);
  if (progress === undefined) return 'no offsets reported yet';
  const replicas = view.row.replicas.map((node) => {
    const replica = view.replicas.get(node);
    const behind = replica === undefined ? 0 : progress.logEnd - replica.storedEnd;
    const role = roleLabels[replicaRole(view, node)];
    return `node ${node} ${role}${behind > 0 ? `, ${plural(behind, 'record')} behind` : ''}`;
  });
  return [
    `log end offset ${formatCount(progress.logEnd)}, high watermark ${formatCount(progress.watermark)}`,
    `${plural(uncommittedCount(view), 'record')} between them`,
    ...replicas,
  ].join('; ');
}
