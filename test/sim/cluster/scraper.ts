/** Reads the metrics of simulated nodes, which have no HTTP side. */
import { nodeMetrics } from '../../../broker/observability/metrics/node-metrics.ts';
import type { MetricsRegistry } from '../../../broker/observability/metrics/registry.ts';
import { createNodeView } from '../../../broker/observability/node-view.ts';
import type { World } from '../world.ts';
import type { SimNode } from './sim-node.ts';

/** Gives the value of a sample, named with its labels. Changes are counted from the first scrape of a process on. */
export function scraperOf({
  time,
}: World): (node: SimNode, name: string) => Promise<number | undefined> {
  const registries = new Map<SimNode['running'], MetricsRegistry>();
  return async ({ id, running }, name) => {
    const registry =
      registries.get(running) ??
      nodeMetrics(createNodeView({ ...running, nodeId: id, clock: time.clock }));
    registries.set(running, registry);
    const lines = (await time.complete(registry.render(), 5_000)).split('\n');
    const line = lines.find((one) => one.startsWith(`highwater_${name} `));
    return line === undefined ? undefined : Number(line.split(' ')[1]);
  };
}
