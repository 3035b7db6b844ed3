import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Quorum } from '../../../controller/raft/quorum.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { raftTiming } from '../../../controller/raft/timing.ts';
import type { QuorumTransport } from '../../../controller/raft/transport.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { testIdentity, type WorldNode } from '../../proto/link/link-world.ts';
import { createMemoryWorld, type MemoryWorld } from '../../proto/link/memory-world.ts';
import { HashMachine } from '../../sim/quorum/hash-machine.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import { bootstrapQuorum } from './bootstrap-quorum.ts';
import { type LinkedMember, leaderOf, startMember, stopMember, voterAt } from './linked-member.ts';
import { voterOf } from './scenarios/core-cluster.ts';

/** A transport with no peers. */
const nullTransport: QuorumTransport = { start() {}, setPeers() {}, send() {}, close() {} };

async function singleVoter(voters = [1]) {
  const time = new VirtualTime();
  const storage = new MemoryKeyValueStorage();
  const stateMachine = new HashMachine();
  const fatal: HighwaterError[] = [];
  const clock = time.clockFor('node 1');
  const open = storage.mount(clock).open('meta', { durability: 'synced', tables: quorumTables });
  const store = await bootstrapQuorum(await open, voters.map(voterOf));
  const quorum = new Quorum({
    self: voterOf(1).id,
    store,
    transport: nullTransport,
    stateMachine,
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    timing: raftTiming(1_000),
    snapshotEveryBytes: 1_000,
    onFatal: (error) => fatal.push(error),
  });
  quorum.start();
  await time.advance(10);
  return { time, storage, stateMachine, fatal, quorum };
}

/** The code that a request was rejected with. */
async function codeOf(request: Promise<unknown>): Promise<string> {
  return request.then(
    () => 'resolved',
    (error: HighwaterError) => error.code,
  );
}

describe('Quorum', () => {
  it('elects a sole voter immediately and applies proposals in order', async () => {
    const { time, stateMachine, quorum } = await singleVoter();
    expect(quorum.status).toMatchObject({ role: 'leader', leader: 1, isActive: true });
    const proposed = ['a', 'b', 'c'].map((text) => quorum.propose(Buffer.from(text)));
    const indexes = await time.complete(Promise.all(proposed), 100);
    expect(indexes).toEqual([3, 4, 5]);
    expect(stateMachine.appliedIndex).toBe(5);
    expect(await time.complete(quorum.readIndex(), 100)).toBe(5);
  });

  it('keeps a proposal without the memory around it', async () => {
    const { time, stateMachine, quorum } = await singleVoter();
    await time.complete(quorum.propose(Buffer.alloc(65_536).subarray(0, 5)), 100);
    const body = stateMachine.fresh.at(-1)?.body;
    expect(body?.kind === 'command' && body.data.buffer.byteLength).toBe(5);
  });

  it('flushes all proposals from one tick together', async () => {
    const { time, storage, quorum } = await singleVoter();
    let commits = 0;
    storage.faults.add((operation) => {
      if (operation.kind === 'commit') commits++;
      return false;
    }, failWith('EIO'));
    const proposed = Array.from({ length: 100 }, (_, at) => quorum.propose(Buffer.from(`${at}`)));
    await time.complete(Promise.all(proposed), 100);
    expect(commits).toBe(2); // One for the entries, and one for the snapshot they trigger.
  });

  it('stops after a failed flush and fails pending proposals with OUTCOME_UNKNOWN', async () => {
    const { time, storage, stateMachine, fatal, quorum } = await singleVoter();
    const applied = stateMachine.appliedIndex;
    storage.faults.add(onOperation('commit'), failWith('EIO'));
    const outcome = codeOf(quorum.propose(Buffer.from('a')));
    expect(await time.complete(outcome, 100)).toBe('OUTCOME_UNKNOWN');
    expect(fatal.map(({ code }) => code)).toEqual(['STORAGE_ERROR']);
    expect(stateMachine.appliedIndex).toBe(applied);
    expect(await codeOf(quorum.propose(Buffer.from('b')))).toBe('SHUTTING_DOWN');
  });

  it('rejects requests with NOT_CONTROLLER when it is not the leader', async () => {
    const { time, quorum } = await singleVoter([1, 2, 3]);
    expect(await time.complete(codeOf(quorum.propose(Buffer.from('a'))), 100)).toBe(
      'NOT_CONTROLLER',
    );
    expect(await time.complete(codeOf(quorum.readIndex()), 100)).toBe('NOT_CONTROLLER');
    expect(await time.complete(codeOf(quorum.transferTo(voterOf(2).nodeId)), 100)).toBe(
      'NOT_CONTROLLER',
    );
  });

  it('shares a read index among reads from one tick, but not with later reads', async () => {
    const { time, quorum } = await singleVoter();
    const reads = Array.from({ length: 50 }, () => quorum.readIndex());
    const write = quorum.propose(Buffer.from('a'));
    expect(new Set(await time.complete(Promise.all(reads), 100))).toEqual(new Set([2]));
    await time.complete(write, 100);
    expect(await time.complete(quorum.readIndex(), 100)).toBe(3);
  });

  it('rejects proposals over the pending-bytes limit until earlier ones are applied', async () => {
    const { time, quorum } = await singleVoter();
    const large = Buffer.alloc(6 * 1024 * 1024);
    const outcomes = [large, large, large].map((data) => codeOf(quorum.propose(data)));
    const codes = await time.complete(Promise.all(outcomes), 1_000);
    expect(codes).toEqual(['resolved', 'resolved', 'OVERLOADED']);
    expect(await time.complete(codeOf(quorum.propose(large)), 1_000)).toBe('resolved');
  });

  it('serves reads again after one was rejected with OVERLOADED', async () => {
    const { time, quorum } = await singleVoter();
    const write = quorum.propose(Buffer.alloc(limits.maxQuorumPendingBytes));
    expect(await codeOf(quorum.readIndex())).toBe('OVERLOADED');
    await time.complete(write, 1_000);
    expect(await time.complete(codeOf(quorum.readIndex()), 1_000)).toBe('resolved');
  });

  it('fails pending and new requests when stopped', async () => {
    const { time, quorum } = await singleVoter();
    const waiting = codeOf(quorum.propose(Buffer.from('a')));
    quorum.stop();
    expect(await time.complete(waiting, 100)).toBe('OUTCOME_UNKNOWN');
    expect(await codeOf(quorum.readIndex())).toBe('SHUTTING_DOWN');
  });

  it('notifies watchers of commits until they unsubscribe', async () => {
    const { time, quorum } = await singleVoter();
    const commits: number[] = [];
    const unsubscribe = quorum.watch(({ commitIndex }) => commits.push(commitIndex));
    await time.complete(quorum.propose(Buffer.from('a')), 100);
    unsubscribe();
    await time.complete(quorum.propose(Buffer.from('b')), 100);
    expect(commits).toEqual([3]);
  });
});

const numbers = [1, 2, 3];

describe('Quorum when voters change address', () => {
  let world: MemoryWorld;
  let nodes: WorldNode[];
  let members: LinkedMember[];

  beforeEach(async () => {
    world = createMemoryWorld();
    nodes = [];
    members = [];
    for (const number of numbers) nodes.push(await world.node(number));
    const initialVoters = nodes.map(voterAt);
    for (const node of nodes) members.push(await startMember(world, node, { initialVoters }));
    await world.until(() => leaderOf(members) !== undefined);
  });

  afterEach(async () => {
    for (const { quorum } of members) quorum.stop();
    await world.close();
  });

  /** Restarts members at new addresses, which are optionally listed in their settings. */
  async function move(moving: readonly number[], areConfigured: boolean): Promise<void> {
    const addresses = moving.map((number) => ({
      nodeId: nodeId(number),
      host: `host-${number + 10}`,
      port: 9093,
    }));
    for (const number of moving) await stopMember(world, at(nodes, number), at(members, number));
    for (const number of moving) {
      const options = {
        identity: testIdentity(number),
        configuredPeers: areConfigured ? addresses : [],
      };
      const node = await world.node(number + 10, options);
      const { storage } = at(members, number);
      nodes[number - 1] = node;
      members[number - 1] = await startMember(world, node, { storage });
    }
  }

  it('lets a voter rejoin and lead after it is re-added at its new address', async () => {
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

  it('catches up a voter that was down while the current leader changed address', async () => {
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

  it('keeps a replacement node as leader although its old address refuses connections', async () => {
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

  it('elects a leader after all voters move to addresses listed in their settings', async () => {
    await move(numbers, true);
    await world.until(() => leaderOf(members) !== undefined);
    const leader = leaderOf(members)?.quorum;
    for (const { voter } of members)
      await world.time.complete(leader?.addVoter(voter) ?? Promise.reject(), 1_000);
    expect(leader?.status.voters).toEqual(members.map(({ voter }) => voter));
  });
});

function at<T>(all: readonly T[], number: number): T {
  const item = all[number - 1];
  invariant(item !== undefined, 'the quorum has three members');
  return item;
}

describe('Quorum in a partial network partition', () => {
  it('elects the only voter that reaches a majority, even if it loses the pre-vote tie-break', async () => {
    const world = createMemoryWorld();
    const nodes: WorldNode[] = [];
    for (const number of [1, 2, 3, 4, 5]) nodes.push(await world.node(number));
    const initialVoters = nodes.map(voterAt);
    const members: LinkedMember[] = [];
    for (const node of nodes) members.push(await startMember(world, node, { initialVoters }));
    await world.time.advance(3_000);
    expect(leaderOf(members)?.voter.nodeId).toBe(1);
    const isolated = initialVoters.slice(0, 4).map(({ nodeId }) => nodeId);
    for (const voter of initialVoters)
      for (const other of isolated) world.network.cutBoth(voter.nodeId, other);
    await world.time.advance(5_000);
    for (const voter of initialVoters.slice(4))
      for (const other of isolated) {
        world.network.heal(voter.nodeId, other);
        world.network.heal(other, voter.nodeId);
      }
    await world.time.advance(10_000);
    expect(leaderOf(members)?.voter.nodeId).toBe(5);
    for (const { quorum } of members) quorum.stop();
    await world.close();
  });
});

describe('Quorum after a voter is removed', () => {
  it('sends the removed voter the commit and then stops dialling it', async () => {
    const world = createMemoryWorld();
    const nodes = [await world.node(1), await world.node(2), await world.node(3)];
    const initialVoters = nodes.map(voterAt);
    const members: LinkedMember[] = [];
    for (const node of nodes) members.push(await startMember(world, node, { initialVoters }));
    await world.until(() => leaderOf(members) !== undefined);
    const leader = leaderOf(members);
    const removed = members.find((member) => member !== leader);
    const node = nodes.find(({ address }) => address.nodeId === removed?.voter.nodeId);
    if (leader === undefined || removed === undefined || node === undefined)
      throw new Error('one of three leads');
    await world.time.complete(leader.quorum.removeVoter(removed.voter.id), 1_000);
    await world.time.advance(1_000);
    expect(removed.quorum.status.commitIndex).toBe(leader.quorum.status.commitIndex);
    await stopMember(world, node, removed);
    await world.time.advance(60_000);
    const failures = nodes.map(({ lines }) => lines.filter(({ event }) => event === 'link-failed'));
    expect(failures).toEqual([[], [], []]);
    for (const { quorum } of members) quorum.stop();
    await world.close();
  });
});
