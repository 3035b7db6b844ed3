/** Metrics of the state that principals hold on a broker. */

import { type StateUsage, usedRatio } from '../../proto/model/limits/client-state.ts';
import type { NodeView } from './node-view.ts';
import type { MetricsRegistry, Sample } from './registry.ts';

/** An identity provider can supply any number of principals. */
const maxSeries = 200;

export function addStateMetrics(registry: MetricsRegistry, node: NodeView): void {
  const usage = registry.oncePerScrape(() => node.statePools()?.usage() ?? []);
  const byPrincipal = (select: (entry: StateUsage) => number) => (): Sample[] =>
    usage()
      .slice(0, maxSeries)
      .map((entry) => [{ principal: entry.principal, kind: entry.kind }, select(entry)]);
  registry.gauge(
    'highwater_state_bytes',
    `State that is charged to a principal, by kind. Only the ${maxSeries} series closest to their limits are exported.`,
    byPrincipal(({ bytes }) => bytes),
  );
  registry.gauge(
    'highwater_state_quota_used_ratio',
    "A principal's state divided by its limit, in its fullest pool of each kind. Refusals begin at 0.9.",
    byPrincipal(usedRatio),
  );
  registry.gauge(
    'highwater_producer_state_bytes',
    'Memory for recognizing the retries of idempotent producers. Beyond half of memory-bytes, the state is read from disk.',
    () => node.storage()?.logs.producerBytes ?? 0,
  );
  registry.counter(
    'highwater_state_refusals_total',
    'Times that a principal had no room for more state, by kind.',
    () => Array.from(node.statePools()?.refusals ?? [], ([kind, count]) => [{ kind }, count]),
  );
}
