import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';

it('controllers that have stopped leave no timer that would keep their processes alive', async () => {
  const { world, cluster } = createCluster(['controller', 'controller', 'controller']);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_500);
  await time.complete(
    Promise.all(cluster.nodes.map(async ({ running }) => running?.stop())),
    5_000,
  );
  await time.advance(100);
  expect(time.pendingCount).toBe(0);
});
