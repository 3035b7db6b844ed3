/** A virtualized table of partitions. Only the visible rows exist in the DOM. */
import { useState } from 'preact/hooks';
import type { PartitionView } from '../core/cluster-state.ts';
import { formatCount, plural } from '../core/format.ts';
import {
  healthWorstFirst,
  partitionHealth,
  partitionProgress,
  replicaRole,
  uncommittedCount,
} from '../core/partition-health.ts';
import { href, queryValue } from '../route.ts';
import { store } from '../store.ts';
import { currentFilter, Filter, Toggle } from './forms.tsx';
import { Empty, Panel, type Parent } from './layout.tsx';
import { PictureLegend } from './partition-picture.tsx';
import { ReplicaBars, roleLabel } from './replica-bars.tsx';

const overscanRows = 4;
const phone = matchMedia('(max-width: 700px)');
const titles = [
  'Partition',
  'Leader',
  'Replicas',
  'Tail of the log',
  'Log end',
  'Watermark',
  'Gap',
];
/** Symbols, so that meaning does not depend on colour alone. */
const roleSymbols = { leader: '★', 'in-sync': '', eligible: '~', out: '×' } as const;

/** `children` are additional filter controls. */
export function PartitionTable({
  partitions,
  children,
}: Parent & { readonly partitions: readonly PartitionView[] }) {
  const [scrollTop, setScrollTop] = useState(0);
  const shown = applyFilters(partitions);
  const height = phone.matches ? 84 : 46;
  const count = Math.ceil(innerHeight / height) + 2 * overscanRows;
  const first = Math.max(
    0,
    Math.min(Math.floor(scrollTop / height) - overscanRows, shown.length - count),
  );
  const title = `${shown.length < partitions.length ? `${formatCount(shown.length)} of ` : ''}${plural(partitions.length, 'partition')}`;
  return (
    <Panel
      title={title}
      actions={
        <>
          {children}
          <Toggle name="unhealthy" label="Unhealthy only" />
          <Filter label="Filter partitions" />
        </>
      }
    >
      <div
        class="scroller"
        data-stale={!store.isHealthKnown}
        onScroll={(event) => setScrollTop(event.currentTarget.scrollTop)}
      >
        <div role="table" aria-label="Partitions" aria-rowcount={shown.length + 1}>
          <div class="row-head" role="row">
            {titles.map((text, index) => (
              <span key={text} role="columnheader" class={index > 3 ? 'cell-number' : undefined}>
                {text}
              </span>
            ))}
          </div>
          <div
            class="rows"
            role="rowgroup"
            style={{ height: `${shown.length * height}px` }}
            onKeyDown={moveFocus}
          >
            {shown.slice(first, first + count).map((view, index) => (
              <Row key={view.key} view={view} index={first + index} height={height} />
            ))}
          </div>
        </div>
        {shown.length === 0 && (
          <Empty>
            {partitions.length > 0 ? (
              'No partitions match.'
            ) : (
              <>
                No partitions yet. <a href="#/topics">Create a topic.</a>
              </>
            )}
          </Empty>
        )}
      </div>
      <PictureLegend>
        <span>★ leader · × out of sync · ~ eligible leader</span>
      </PictureLegend>
    </Panel>
  );
}

function applyFilters(partitions: readonly PartitionView[]): PartitionView[] {
  const matches = currentFilter();
  const named = partitions.filter(({ key }) => matches(key));
  if (queryValue('unhealthy') === '' || !store.isHealthKnown) return named;
  return healthWorstFirst
    .slice(0, -1)
    .flatMap((health) => named.filter((view) => partitionHealth(view) === health));
}

/** Focusing a neighbour scrolls it into view, which renders the rows beyond it. */
function moveFocus(event: KeyboardEvent): void {
  if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
  event.preventDefault();
  const row = document.activeElement?.closest('.row');
  (event.key === 'ArrowDown' ? row?.nextElementSibling : row?.previousElementSibling)
    ?.querySelector('a')
    ?.focus();
}

function Row({
  view,
  index,
  height,
}: {
  readonly view: PartitionView;
  readonly index: number;
  readonly height: number;
}) {
  const { row, key } = view;
  const progress = partitionProgress(view);
  const gap = uncommittedCount(view);
  return (
    <div
      class={`row row-${partitionHealth(view)}`}
      role="row"
      aria-rowindex={index + 2}
      data-partition={key}
      style={{ top: `${index * height}px`, height: `${height}px` }}
    >
      <span class="cell-name" role="rowheader">
        <a href={href('partition', view.topic.name, row.partition)} title={key}>
          {key}
        </a>
      </span>
      <span class="cell-leader" role="cell">
        {store.isHealthKnown ? `${row.leader ?? 'none'} · epoch ${row.leaderEpoch}` : 'unknown'}
      </span>
      <span class="cell-chips" role="cell">
        {row.replicas.map((node) => (
          <b
            key={node}
            class={`chip chip-${replicaRole(view, node)}`}
            title={`node ${node} ${roleLabel(view, node)}`}
          >
            {roleSymbols[replicaRole(view, node)]}
            {node}
          </b>
        ))}
      </span>
      <span class="cell-bars" role="cell">
        <ReplicaBars view={view} />
      </span>
      <span class="cell-number" role="cell">
        {progress ? formatCount(progress.logEnd) : '–'}
      </span>
      <span class="cell-number" role="cell">
        {progress ? formatCount(progress.watermark) : '–'}
      </span>
      <span class="cell-number cell-gap" role="cell" data-open={gap > 0 ? '' : undefined}>
        {progress ? formatCount(gap) : '–'}
      </span>
    </div>
  );
}
