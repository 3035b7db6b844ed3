/** Voters as operators change them, on a quorum of production members. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { DecisionQueue } from '../../controller/decision-queue.ts';
import { VoterChanges } from '../../controller/voter-changes.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { limits } from '../../proto/model/limits.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { createMemoryWorld, type MemoryWorld } from '../proto/link/memory-world.ts';
import { loneController } from './lone-controller.ts';
import {
  type LinkedMember,
  leaderOf,
  type PlacedMember,
  stopMember,
  threeMembers,
  voterAt,
} from './raft/linked-member.ts';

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

it('a voter is not removed where the others could not go on without it', async () => {
  const active = leader();
  const [dead, living] = members.filter(({ member }) => member !== active);
  invariant(dead !== undefined && living !== undefined, 'two of three follow');
  await stopMember(world, dead.node, dead.member);
  const refused = remove(living.member);
  await expect(refused).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
  await expect(refused).rejects.toThrow(`no answer from ${dead.member.voter.nodeId}`);
  // Nor the leader itself.
  await expect(remove(active)).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
  await remove(dead.member);
  expect(active?.quorum.status).toMatchObject({ isActive: true, voters: { length: 2 } });
});

it('voters are not taken for silent where heartbeats are rarer than an operator waits', async () => {
  for (const { node, member } of members) await stopMember(world, node, member);
  members = await threeMembers(world, 60_000);
  await world.settle();
  const active = leader();
  await remove(members.find(({ member }) => member !== active)?.member);
  expect(active?.quorum.status.voters).toHaveLength(2);
});

it('a node that is just being added is not said to be removed', async () => {
  const silent = voterAt(await world.node(4));
  const added = leader()?.quorum.addVoter(silent);
  const givenUp = expect(added).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
  await world.settle();
  await expect(remove({ voter: silent })).rejects.toThrow('node 4 is being added');
  await world.time.advance(30_000);
  await givenUp;
  await remove({ voter: silent });
});

it('the active controller takes no address for itself that it does not know as its own', async () => {
  const active = leader();
  invariant(active !== undefined, 'one of three leads');
  const { path, request } = adminService.changeVoter;
  const add = (address: string) => {
    const message = { requestId: '', nodeId: active.voter.nodeId, remove: false, address };
    return world.time.complete(ask(path, Buffer.concat(request.encode(message))), 10_000);
  };
  const { voters } = active.quorum.status;
  await expect(add('elsewhere:9093')).rejects.toThrow('does not know elsewhere:9093 as its own');
  expect(active.quorum.status.voters).toEqual(voters);
  await add(`${active.voter.host}:${active.voter.port}`);
});

it('the lead is not handed to a voter that is gone, and changes go on meanwhile', async () => {
  const active = leader();
  const dead = members.find(({ member }) => member !== active);
  invariant(dead !== undefined, 'two of three follow');
  await stopMember(world, dead.node, dead.member);
  const { path, request } = adminService.transferController;
  const message = { requestId: '', nodeId: dead.member.voter.nodeId };
  const asked = ask(path, Buffer.concat(request.encode(message)));
  const refused = expect(asked).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
  const change = active?.quorum.propose(Buffer.from('a change'));
  await world.time.complete(change ?? Promise.reject(), 1_000);
  await world.time.advance(5_000);
  await refused;
});

it('a voter change that is asked again under its id is not made again', async () => {
  const active = members.find(({ member }) => member === leader());
  const other = members.find((one) => one !== active);
  invariant(active !== undefined && other !== undefined, 'one of three leads');
  const changes = changesOf(active);
  const { path, request } = adminService.changeVoter;
  const { nodeId, host, port } = other.member.voter;
  const change = async (requestId: string, remove: boolean) => {
    const message = { requestId, nodeId, remove, address: remove ? '' : `${host}:${port}` };
    const asked = changes.calls.get(path)?.(Buffer.concat(request.encode(message)));
    await world.time.complete(asked ?? Promise.reject(), 10_000);
  };
  await change('removal', true);
  await world.time.complete(active.member.quorum.addVoter(other.member.voter), 10_000);
  await change('removal', true);
  expect(active.member.quorum.status.voters.length).toBe(3);
});

it('a voter change that is refused for its request id is not made', async () => {
  const active = leader();
  const other = members.find(({ member }) => member !== active)?.member;
  const refused = remove(other, 'x'.repeat(limits.maxClientIdBytes + 1));
  await expect(refused).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
  expect(active?.quorum.status.voters).toHaveLength(3);
});

it('a controller that has removed itself does not say that nothing was changed', async () => {
  const active = leader();
  await expect(remove(active)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  await world.until(() => leader() !== undefined);
  expect(leader()?.quorum.status.voters).toHaveLength(2);
  // The broker asks its successor.
  await remove(active);
});

function leader(): LinkedMember | undefined {
  return leaderOf(members.map(({ member }) => member));
}

/** As `highwater cluster voters remove` has it done by the active controller. */
async function remove(
  removed: Pick<LinkedMember, 'voter'> | undefined,
  requestId = '',
): Promise<void> {
  invariant(removed !== undefined, 'somebody leads');
  const { path, request } = adminService.changeVoter;
  const { nodeId } = removed.voter;
  const message = { requestId, nodeId, remove: true, address: '' };
  await world.time.complete(ask(path, Buffer.concat(request.encode(message))), 10_000);
}

/** What a broker passes on. */
function ask(path: string, request: Buffer): Promise<Buffer> {
  const active = members.find(({ member }) => member === leader());
  invariant(active !== undefined, 'somebody leads');
  return changesOf(active).calls.get(path)?.(request) ?? Promise.reject();
}

function changesOf({ node, member }: (typeof members)[number]): VoterChanges {
  const { machine, ground } = loneController();
  Object.defineProperty(ground, 'isActive', { get: () => member.quorum.isActive });
  return new VoterChanges({
    configuredVoters: [],
    self: member.voter,
    quorum: member.quorum,
    queue: new DecisionQueue(ground),
    image: () => machine.image,
    endpoint: node.endpoint,
    clock: world.time.clock,
    logger: silentLogger,
  });
}
