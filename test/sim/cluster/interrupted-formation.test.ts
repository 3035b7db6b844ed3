/** A first start that ended before there was a cluster, and a node that comes back without its directory. */
import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';

it('ends in a cluster of the nodes that are there now', async () => {
  const { world, cluster } = createCluster(['broker,controller', 'broker,controller']);
  const { time } = world;
  const [proposer, emptied] = cluster.nodes;
  if (proposer === undefined || emptied === undefined) throw new Error('there are two nodes');
  // Its storage id is written first, then whom it would found a cluster with.
  let written = 0;
  proposer.onOperation = (kind, path) => {
    if (kind === 'rename' && path.includes('formation')) written++;
  };
  for (const node of cluster.nodes) node.start();
  const isProposed = () => written === 2 && proposer.running === undefined;
  expect(await time.runUntil(isProposed, 10_000)).toBe(true);
  await time.advance(1);
  emptied.loseDisk();
  proposer.kill();

  for (const node of cluster.nodes) node.start();
  await time.advance(10_000);
  for (const { running } of cluster.nodes) expect(running?.broker?.readiness()).toEqual([]);
  const voters = proposer.running?.controller?.quorum.status.voters;
  expect(voters?.map(({ nodeId }) => nodeId)).toEqual([1, 2]);
});
