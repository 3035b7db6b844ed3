/** Voters that are found at other addresses than before. */
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { testIdentity, type WorldNode } from '../../proto/link/link-world.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { type LinkedMember, leaderOf, startMember, stopMember, voterAt } from './linked-member.ts';

const numbers = [1, 2, 3];

describe('a quorum', () => {
  let world: MemoryWorld;
  let nodes: WorldNode[];
  let members: LinkedMember[];

  beforeEach(async () => {
    world = createMemoryWorld();
    nodes = [];
    members = [];
    for (const number of numbers) nodes.push(await world.node(number));
    const founders = nodes.map(voterAt);
    for (const node of nodes) members.push(await startMember(world, node, { founders }));
    await world.until(() => leaderOf(members) !== undefined);
  });

  afterEach(async () => {
    for (const { quorum } of members) quorum.stop();
    await world.close();
  });

  /** Stops members and starts them on their storages at other addresses, which settings name or not. */
  async function move(moving: readonly number[], areNamed: boolean): Promise<void> {
    const named = moving.map((number) => ({
      nodeId: nodeId(number),
      host: `host-${number + 10}`,
      port: 9093,
    }));
    for (const number of moving) await stopMember(world, at(nodes, number), at(members, number));
    for (const number of moving) {
      const options = { identity: testIdentity(number), named: areNamed ? named : [] };
      const node = await world.node(number + 10, options);
      const { storage } = at(members, number);
      nodes[number - 1] = node;
      members[number - 1] = await startMember(world, node, { storage });
    }
  }

  it('has a voter back that moved, once it is added at its new address, and may be led by it', async () => {
    await move([3], false);
    await world.until(() => leaderOf(members) !== undefined);
    const leader = leaderOf(members);
    const { quorum, voter } = at(members, 3);
    await world.time.complete(leader?.quorum.addVoter(voter) ?? Promise.reject(), 1_000);
    expect(leader?.quorum.status.voters).toHaveLength(3);
    expect(leader?.quorum.status.voters).toContainEqual(voter);
    await world.until(() => quorum.status.appliedIndex === leader?.quorum.status.appliedIndex);
    await world.time.complete(leader?.quorum.transferTo(voter.nodeId) ?? Promise.reject(), 1_000);
    await world.until(() => quorum.status.isActive);
    const { term } = quorum.status;
    await world.time.advance(3_000);
    expect(quorum.status).toMatchObject({ isActive: true, term });
  });

  it('has a voter back that was down while another moved, which leads by now', async () => {
    const first = leaderOf(members)?.quorum;
    await world.time.complete(first?.transferTo(nodeId(2)) ?? Promise.reject(), 1_000);
    const leader = at(members, 2).quorum;
    await world.until(() => leader.status.isActive);
    await move([3], false);
    await stopMember(world, at(nodes, 1), at(members, 1));
    const { quorum: moved, voter } = at(members, 3);
    await world.time.complete(leader.addVoter(voter), 1_000);
    await world.time.complete(leader.transferTo(voter.nodeId), 1_000);
    await world.until(() => moved.status.isActive);
    const { storage } = at(members, 1);
    const back = await startMember(world, await world.node(1), { storage });
    members[0] = back;
    await world.time.advance(5_000);
    expect(back.quorum.status.voters).toContainEqual(voter);
  });

  it('is led by a replaced node like by any other, though the address of its lost storage refuses', async () => {
    await stopMember(world, at(nodes, 3), at(members, 3));
    await world.until(() => leaderOf(members.slice(0, 2)) !== undefined);
    const leader = leaderOf(members.slice(0, 2))?.quorum;
    await world.time.complete(
      leader?.removeVoter(at(members, 3).voter.id) ?? Promise.reject(),
      1_000,
    );
    const identity = testIdentity(3, { storageId: testIdentity(13).storageId });
    const replaced = await startMember(world, await world.node(13, { identity }), {});
    members[2] = replaced;
    await world.time.complete(leader?.addVoter(replaced.voter) ?? Promise.reject(), 5_000);
    await world.time.complete(leader?.transferTo(nodeId(3)) ?? Promise.reject(), 1_000);
    await world.until(() => replaced.quorum.status.isActive);
    const { term } = replaced.quorum.status;
    await world.time.advance(10_000);
    expect(replaced.quorum.status).toMatchObject({ isActive: true, term });
    expect(members.map(({ quorum }) => quorum.status.leader)).toEqual([3, 3, 3]);
  });

  it('whose voters have all moved elects a leader where the settings name them', async () => {
    await move(numbers, true);
    await world.until(() => leaderOf(members) !== undefined);
    const leader = leaderOf(members)?.quorum;
    for (const { voter } of members)
      await world.time.complete(leader?.addVoter(voter) ?? Promise.reject(), 1_000);
    expect(leader?.status.voters).toEqual(members.map(({ voter }) => voter));
  });
});

function at<T>(all: readonly T[], number: number): T {
  const one = all[number - 1];
  invariant(one !== undefined, 'the quorum has three members');
  return one;
}
