import { expect, it } from 'vitest';
import { startCluster } from './setup.ts';

it.for([
  { initialFeatureLevel: undefined, formedAt: 2 },
  { initialFeatureLevel: 1, formedAt: 1 },
])(
  'reaches level 2 in a cluster that formed at level $formedAt',
  async ({ initialFeatureLevel, formedAt }) => {
    const { world, client } = await startCluster(['broker,controller'], 1_000, {
      initialFeatureLevel,
    });
    const cluster = await world.time.complete(client.admin.describeCluster(), 5_000);
    expect(cluster.featureLevel).toBe(formedAt);
    const finalized = await world.time.complete(client.admin.finalizeFeatures(), 5_000);
    expect(finalized.level).toBe(2);
  },
);
