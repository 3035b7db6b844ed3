import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { resignLeadership } from '../../../controller/raft/leadership.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { type PlacedMember, stopMember, threeMembers } from './linked-member.ts';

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

describe('resignLeadership', () => {
  it('succeeds after waiting out a pending transfer to a dead voter', async () => {
    const leader = members.find(({ member }) => member.quorum.status.isActive);
    const [gone, other] = members.filter((member) => member !== leader);
    invariant(leader !== undefined && gone !== undefined && other !== undefined, 'one of three');
    await stopMember(world, gone.node, gone.member);
    const { quorum } = leader.member;
    const operatorTransfer = expect(quorum.transferTo(gone.member.voter.nodeId)).rejects.toThrow();
    await world.time.complete(resignLeadership(quorum, world.time.clock), 5_000);
    await operatorTransfer;
    expect(quorum.status.role).not.toBe('leader');
    await world.until(() => other.member.quorum.status.isActive);
  });
});
