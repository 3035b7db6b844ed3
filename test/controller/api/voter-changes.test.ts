import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { VoterChanges } from '../../../controller/api/voter-changes.ts';
import { DecisionQueue } from '../../../controller/state/decision-queue.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { loneController } from '../lone-controller.ts';
import {
  type LinkedMember,
  leaderOf,
  type PlacedMember,
  stopMember,
  threeMembers,
  voterAt,
} from '../raft/linked-member.ts';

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

describe('VoterChanges', () => {
  it('rejects a removal that would leave no live majority', async () => {
    const active = leader();
    const [dead, living] = members.filter(({ member }) => member !== active);
    invariant(dead !== undefined && living !== undefined, 'two of three follow');
    await stopMember(world, dead.node, dead.member);
    const rejected = remove(living.member);
    await expect(rejected).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
    await expect(rejected).rejects.toThrow(`no response from node ${dead.member.voter.nodeId}`);
    // Nor the leader itself.
    await expect(remove(active)).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
    await remove(dead.member);
    expect(active?.quorum.status).toMatchObject({ isActive: true, voters: { length: 2 } });
  });

  it('removes a voter when the heartbeat interval exceeds the liveness check timeout', async () => {
    for (const { node, member } of members) await stopMember(world, node, member);
    members = await threeMembers(world, 60_000);
    await world.settle();
    const active = leader();
    await remove(members.find(({ member }) => member !== active)?.member);
    expect(active?.quorum.status.voters).toHaveLength(2);
  });

  it('rejects the removal of a node that is still being added', async () => {
    const silent = voterAt(await world.node(4));
    const added = leader()?.quorum.addVoter(silent);
    const givenUp = expect(added).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
    await world.settle();
    await expect(remove({ voter: silent })).rejects.toThrow('node 4 is being added');
    await world.time.advance(30_000);
    await givenUp;
    await remove({ voter: silent });
  });

  it('rejects an unknown address for the active controller itself', async () => {
    const active = leader();
    invariant(active !== undefined, 'one of three leads');
    const { path, request } = adminService.changeVoter;
    const add = (address: string) => {
      const message = { requestId: '', nodeId: active.voter.nodeId, remove: false, address };
      return world.time.complete(forward(path, Buffer.concat(request.encode(message))), 10_000);
    };
    const { voters } = active.quorum.status;
    await expect(add('elsewhere:9093')).rejects.toThrow('cannot verify elsewhere:9093 as its own');
    expect(active.quorum.status.voters).toEqual(voters);
    await add(`${active.voter.host}:${active.voter.port}`);
  });

  it('rejects a transfer to a dead voter without blocking proposals', async () => {
    const active = leader();
    const dead = members.find(({ member }) => member !== active);
    invariant(dead !== undefined, 'two of three follow');
    await stopMember(world, dead.node, dead.member);
    const { path, request } = adminService.transferController;
    const message = { requestId: '', nodeId: dead.member.voter.nodeId };
    const pending = forward(path, Buffer.concat(request.encode(message)));
    const rejected = expect(pending).rejects.toMatchObject({ code: 'INVALID_VOTERS' });
    const change = active?.quorum.propose(Buffer.from('a change'));
    await world.time.complete(change ?? Promise.reject(), 1_000);
    await world.time.advance(5_000);
    await rejected;
  });

  it('does not repeat a change that is retried with the same request ID', async () => {
    const active = members.find(({ member }) => member === leader());
    const other = members.find((candidate) => candidate !== active);
    invariant(active !== undefined && other !== undefined, 'one of three leads');
    const changes = createVoterChanges(active);
    const { path, request } = adminService.changeVoter;
    const { nodeId, host, port } = other.member.voter;
    const change = async (requestId: string, remove: boolean) => {
      const message = { requestId, nodeId, remove, address: remove ? '' : `${host}:${port}` };
      const pending = changes.calls.get(path)?.(Buffer.concat(request.encode(message)));
      await world.time.complete(pending ?? Promise.reject(), 10_000);
    };
    await change('removal', true);
    await world.time.complete(active.member.quorum.addVoter(other.member.voter), 10_000);
    await change('removal', true);
    expect(active.member.quorum.status.voters.length).toBe(3);
  });

  it('leaves the voters unchanged when the request ID is invalid', async () => {
    const active = leader();
    const other = members.find(({ member }) => member !== active)?.member;
    const rejected = remove(other, 'x'.repeat(limits.maxClientIdBytes + 1));
    await expect(rejected).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
    expect(active?.quorum.status.voters).toHaveLength(3);
  });

  it('returns OUTCOME_UNKNOWN when the active controller removes itself', async () => {
    const active = leader();
    await expect(remove(active)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    await world.until(() => leader() !== undefined);
    expect(leader()?.quorum.status.voters).toHaveLength(2);
    // The broker retries on the new active controller.
    await remove(active);
  });
});

function leader(): LinkedMember | undefined {
  return leaderOf(members.map(({ member }) => member));
}

/** Sends the request behind `highwater cluster voters remove` to the active controller. */
async function remove(
  removed: Pick<LinkedMember, 'voter'> | undefined,
  requestId = '',
): Promise<void> {
  invariant(removed !== undefined, 'the quorum has a leader');
  const { path, request } = adminService.changeVoter;
  const { nodeId } = removed.voter;
  const message = { requestId, nodeId, remove: true, address: '' };
  await world.time.complete(forward(path, Buffer.concat(request.encode(message))), 10_000);
}

/** Forwards a request to the active controller, as a broker would. */
function forward(path: string, request: Buffer): Promise<Buffer> {
  const active = members.find(({ member }) => member === leader());
  invariant(active !== undefined, 'the quorum has a leader');
  return createVoterChanges(active).calls.get(path)?.(request) ?? Promise.reject();
}

function createVoterChanges({ node, member }: (typeof members)[number]): VoterChanges {
  const { stateMachine, log } = loneController();
  Object.defineProperty(log, 'isActive', { get: () => member.quorum.isActive });
  return new VoterChanges({
    configuredVoters: [],
    self: member.voter,
    quorum: member.quorum,
    queue: new DecisionQueue(log),
    image: () => stateMachine.image,
    endpoint: node.endpoint,
    clock: world.time.clock,
    logger: silentLogger,
  });
}
