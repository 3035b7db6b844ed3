/** A controller that ends hands over, whatever an operator has asked for just before. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { resignLeadership } from '../../controller/hand-over.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { createMemoryWorld, type MemoryWorld } from '../proto/link/memory-world.ts';
import { type PlacedMember, stopMember, threeMembers } from './raft/linked-member.ts';

let world: MemoryWorld;
let members: readonly PlacedMember[];

beforeEach(async () => {
  world = createMemoryWorld();
  members = await threeMembers(world);
});

afterEach(async () => {
  for (const { member } of members) member.quorum.stop();
  await world.close();
});

it('the lead is handed over though an operator has just asked for a successor that is gone', async () => {
  const leader = members.find(({ member }) => member.quorum.status.isActive);
  const [gone, other] = members.filter((one) => one !== leader);
  invariant(leader !== undefined && gone !== undefined && other !== undefined, 'one of three');
  await stopMember(world, gone.node, gone.member);
  const { quorum } = leader.member;
  const asked = expect(quorum.transferTo(gone.member.voter.nodeId)).rejects.toThrow();
  await world.time.complete(resignLeadership(quorum, world.time.clock), 5_000);
  await asked;
  expect(quorum.status.role).not.toBe('leader');
  await world.until(() => other.member.quorum.status.isActive);
});
