/** Five voters of which only one reaches a majority. */
import { expect, it } from 'vitest';
import type { WorldNode } from '../../proto/link/link-world.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { type LinkedMember, leaderOf, startMember, voterAt } from './linked-member.ts';

it('that one is elected, though all logs are equal and its identity is the highest', async () => {
  const world = createMemoryWorld();
  const nodes: WorldNode[] = [];
  for (const number of [1, 2, 3, 4, 5]) nodes.push(await world.node(number));
  const founders = nodes.map(voterAt);
  const members: LinkedMember[] = [];
  for (const node of nodes) members.push(await startMember(world, node, { founders }));
  await world.time.advance(3_000);
  expect(leaderOf(members)?.voter.nodeId).toBe(1);
  const apart = founders.slice(0, 4).map(({ nodeId }) => nodeId);
  for (const one of founders) for (const other of apart) world.network.cutBoth(one.nodeId, other);
  await world.time.advance(5_000);
  for (const one of founders.slice(4))
    for (const other of apart) {
      world.network.heal(one.nodeId, other);
      world.network.heal(other, one.nodeId);
    }
  await world.time.advance(10_000);
  expect(leaderOf(members)?.voter.nodeId).toBe(5);
  for (const { quorum } of members) quorum.stop();
  await world.close();
});
