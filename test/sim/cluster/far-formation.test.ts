/** Empty nodes whose round trip is almost too long for a link to be made. */
import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';

it.each([
  ['join a cluster', 'broker'],
  ['form a cluster', 'broker,controller'],
] as const)('far nodes %s', async (_, role) => {
  const { world, cluster } = createCluster(['broker,controller', role], undefined, {
    sessionMs: 20_000,
    heartbeatMs: 1_000,
    electionMs: 8_000,
  });
  world.network.setDefaultDelay({ latencyMs: 950, jitterMs: 0 });
  for (const node of cluster.nodes) node.start();
  await world.time.advance(90_000);
  expect(cluster.nodes.map(({ running }) => running?.broker?.readiness())).toEqual([[], []]);
});
