/** Each replica has a lane: thick while it led, thin while it was in the ISR, otherwise dotted. */

import { spanStyle } from '../core/offset-scale.ts';
import type { LeadershipPeriod } from '../core/partition-history.ts';
import type { Parent } from './layout.tsx';

interface Props extends Parent {
  readonly replicas: readonly number[];
  readonly periods: readonly LeadershipPeriod[];
  readonly fromMs: number;
  readonly toMs: number;
  readonly isStale?: boolean;
}

/** The children are drawn below the lanes, as an axis. */
export function LeadershipStrip({ replicas, periods, fromMs, toMs, isStale, children }: Props) {
  const position = (ms: number): number => Math.max(0, (ms - fromMs) / (toMs - fromMs));
  const leaders = periods
    .map(({ leader }) => leader ?? 'none')
    .filter((node, index, all) => node !== all[index - 1]);
  return (
    <div
      class="strip"
      role="img"
      aria-label={`Leaders, in order: ${leaders.join(', ')}`}
      data-stale={isStale}
    >
      {replicas.map((node) => (
        <div key={node} class="strip-lane">
          <span>node {node}</span>
          <div class="strip-track">
            {periods.map(({ fromMs, leader, isr }, index) => (
              <i
                key={fromMs}
                class={`band band-${leader === node ? 'leads' : isr.includes(node) ? 'in-sync' : 'out'}`}
                style={spanStyle(position(fromMs), position(periods[index + 1]?.fromMs ?? toMs))}
              />
            ))}
          </div>
        </div>
      ))}
      {children}
    </div>
  );
}
