import { expect, it } from 'vitest';
import { sourceOfNewNode } from '../../../broker/main/metrics-source.ts';
import { MetricsRegistry } from '../../../broker/observability/metrics/registry.ts';
import { addReplicationMetrics } from '../../../broker/observability/metrics/replication-metrics.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';

it('each scrape goes through the replicas once for all three lags, and once for the queues', async () => {
  let passes = 0;
  const registry = new MetricsRegistry();
  addReplicationMetrics(registry, {
    ...sourceOfNewNode(nodeId(1), nodeClock),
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
