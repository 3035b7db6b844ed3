import { describe, expect, it } from 'vitest';
import { createNodeView } from '../../../broker/metrics/node-view.ts';
import { MetricsRegistry } from '../../../broker/metrics/registry.ts';
import { addReplicationMetrics, keepLargest } from '../../../broker/metrics/replication-metrics.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';

describe('replication metrics', () => {
  it('does not rescan the replicas for each gauge in a scrape', async () => {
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

  it('keeps the followers with the highest lag when there are too many series', () => {
    const lags = [0, 3, 0, 90_000, 1].map((ms, partition) => [{ partition }, ms] as const);
    expect(keepLargest(lags, 2).map(([{ partition }]) => partition)).toEqual([3, 1]);
    expect(keepLargest(lags, 5)).toEqual(lags);
  });
});
