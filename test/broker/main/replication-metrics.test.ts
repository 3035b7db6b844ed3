import { expect, it } from 'vitest';
import { MetricsRegistry } from '../../../broker/observability/metrics/registry.ts';
import { addReplicationMetrics } from '../../../broker/observability/metrics/replication-metrics.ts';
import { createNodeView } from '../../../broker/observability/node-view.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';

it('iterates the replicas once per scrape for all lag gauges and once for the queues', async () => {
  let passes = 0;
  const registry = new MetricsRegistry();
  addReplicationMetrics(registry, {
    ...createNodeView({ nodeId: nodeId(1), clock: nodeClock }),
    replicas() {
      passes++;
      return [];
    },
  });
  await registry.render();
  expect(passes).toBe(2);
  await Promise.all([registry.render(), registry.render()]);
  expect(passes).toBe(6);
});
