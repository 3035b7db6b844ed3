/** A quorum most of whose voters come back with empty disks: nobody forms or leads a cluster any more. */
import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';

it('leaves the survivor waiting for a controller, and does not let it doubt its version', async () => {
  const { world, cluster } = createCluster([
    'broker,controller',
    'broker,controller',
    'broker,controller',
  ]);
  const [survivor, ...emptied] = cluster.nodes;
  for (const node of cluster.nodes) node.start();
  await world.time.advance(3_000);
  survivor?.kill();
  for (const node of emptied) node.loseDisk();
  for (const node of emptied) node.start();
  await world.time.advance(2_000);
  survivor?.start();
  await world.time.advance(5_000);
  expect(survivor?.running?.broker?.readiness()).toEqual([
    'not registered with the controllers yet',
  ]);
});
