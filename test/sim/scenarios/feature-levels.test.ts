import { expect, it } from 'vitest';
import { expectRefusalUntilFinalized } from './feature-levels.ts';
import { startCluster } from './setup.ts';

it.for([
  { initialFeatureLevel: undefined, formedAt: 3 },
  { initialFeatureLevel: 2, formedAt: 2 },
])(
  'reaches level 3 in a cluster that formed at level $formedAt',
  async ({ initialFeatureLevel, formedAt }) => {
    const { world, client } = await startCluster(['broker,controller'], 1_000, {
      initialFeatureLevel,
    });
    const cluster = await world.time.complete(client.admin.describeCluster(), 5_000);
    expect(cluster.featureLevel).toBe(formedAt);
    const finalized = await world.time.complete(client.admin.finalizeFeatures(), 5_000);
    expect(finalized.level).toBe(3);
  },
);

it('refuses a cluster at level 1 until it has been finalized', expectRefusalUntilFinalized);
