/**
 * Simulates a controller quorum for one seed: injects faults while checking safety, then heals them
 * and checks that the quorum converges in bounded virtual time.
 */
import type { RaftTiming } from '../../../controller/raft/core/state.ts';
import { nodeId, storageId } from '../../../proto/model/ids.ts';
import {
  CommittedLog,
  ConfigurationChecker,
  checkDurableCommits,
  ElectionSafetyChecker,
  LogMatchingChecker,
  VoteChecker,
} from '../checkers/raft.ts';
import { formatError, type RunResult, Violation, World } from '../world.ts';
import { QuorumFaults } from './faults.ts';
import { Machine, type Program } from './machine.ts';
import { Member, quorumProgram } from './member.ts';
import { drawQuorumSwarm, type QuorumSwarm } from './swarm.ts';
import { Workload } from './workload.ts';

export interface SimulationResult extends RunResult {
  readonly swarm: QuorumSwarm;
  readonly reads: number;
}

const electionMs = 150;
const safetyMs = 2_000;
/** Time allowed for each convergence step after healing. */
const convergeMs = 60 * electionMs;
const stableMs = 6 * electionMs;
/** Every fourth seed also checks pre-vote and check-quorum. */
const isolationCheckEvery = 4;

const linkTimings = {
  helloMs: 200,
  dialMs: 200,
  heartbeatMs: 150,
  silentMs: 500,
  minBackoffMs: 5,
  maxBackoffMs: 60,
};

export async function simulateQuorum(seed: number): Promise<SimulationResult> {
  const world = new World(seed);
  world.enablePreemption();
  const swarm = drawQuorumSwarm(world.random.fork('swarm'));
  world.note(JSON.stringify(swarm));
  const members = createMembers(world, swarm);
  const committed = new CommittedLog(members);
  checkDurableCommits(members, committed);
  const elections = new ElectionSafetyChecker(world, members, committed);
  const workload = new Workload(world, members, { committed, swarm });
  world.watch(
    committed,
    elections,
    new LogMatchingChecker(members),
    new VoteChecker(world, members),
  );
  world.watch(new ConfigurationChecker(members));
  world.watch({ name: 'workload', check: () => workload.check() });
  const faults = new QuorumFaults(world, members, swarm);
  world.network.setDefaultDelay({ latencyMs: swarm.latencyMs, jitterMs: swarm.jitterMs });
  let violation: string | undefined;
  try {
    for (const { machine } of members) machine.start();
    void faults.run();
    void workload.run();
    await world.time.advance(safetyMs);
    faults.heal();
    await converge(world, members, { workload, committed, elections });
    if (seed % isolationCheckEvery === 0) await checkIsolation(world, members, electionMs);
    workload.checkHistory();
  } catch (caught) {
    violation = caught instanceof Violation ? caught.message : formatError(caught);
    for (const member of members) world.note(dumpState(member));
  }
  workload.stop();
  return {
    seed,
    swarm,
    violation,
    traceHash: world.trace.digest,
    events: world.time.executedCount,
    virtualMs: world.time.now(),
    acknowledged: workload.acknowledged,
    reads: workload.reads,
    reached: world.reached,
    tail: world.trace.tail,
  };
}

function createMembers(world: World, swarm: QuorumSwarm): readonly Member[] {
  const members: Member[] = [];
  const timing: RaftTiming = {
    electionMs,
    heartbeatMs: 40,
    maxAppendBytes: swarm.maxAppendBytes,
    maxInFlightBytes: 1_000,
    chunkBytes: 128,
    maxSnapshotBytes: 100_000,
    trailingBytes: swarm.trailingBytes,
  };
  const initialVoters = () => members.slice(0, swarm.initialVoters).map(({ voter }) => voter);
  for (let number = 1; number <= swarm.initialVoters + swarm.spares; number++) {
    const program: Program = quorumProgram({
      world,
      timing,
      snapshotEveryBytes: swarm.snapshotEveryBytes,
      initialVoters,
      member: () => member,
    });
    const machine = new Machine(world, {
      nodeId: nodeId(number),
      storageId: storageId(`00000000-0000-4000-8000-${String(number).padStart(12, '0')}`),
      program,
      timings: linkTimings,
    });
    machine.storage.flushMs = swarm.flushMs;
    const member: Member = new Member(machine);
    members.push(member);
  }
  return members;
}

/** Checks that a leader can commit, all voters catch up, and elections stop. */
async function converge(
  world: World,
  members: readonly Member[],
  observers: {
    readonly workload: Workload;
    readonly committed: CommittedLog;
    readonly elections: ElectionSafetyChecker;
  },
): Promise<void> {
  const { workload, elections } = observers;
  const leader = () =>
    members.find((member) => member.isRunning && member.quorum?.status.isActive === true);
  const isCaughtUp = () => {
    const leading = leader()?.quorum?.status;
    if (leading === undefined) return false;
    return leading.voters.every(({ id }) => {
      const quorum = members.find((member) => member.id === id)?.quorum;
      return quorum?.status.appliedIndex === leading.appliedIndex && !quorum.status.isDamaged;
    });
  };
  await expectWithin(world, 'a leader is active', () => leader() !== undefined);
  workload.stop();
  // Let in-flight requests settle, then require one more commit.
  await world.time.advance(electionMs);
  const before = workload.acknowledged;
  for (let tries = 0; workload.acknowledged === before; tries++) {
    if (tries * electionMs > convergeMs)
      throw new Violation('liveness', 'the healed quorum commits no proposal');
    void workload.proposeAtLeader();
    await world.time.advance(electionMs);
  }
  await expectWithin(world, 'every voter has caught up with the leader', isCaughtUp);
  const terms = elections.leaders.size;
  await world.time.advance(stableMs);
  if (elections.leaders.size !== terms) {
    throw new Violation('no-flapping', 'a healed quorum elected another leader');
  }
}

async function expectWithin(
  world: World,
  expectation: string,
  holds: () => boolean,
): Promise<void> {
  if (await world.time.runUntil(holds, convergeMs)) return;
  throw new Violation('liveness', `not within ${convergeMs} virtual ms: ${expectation}`);
}

/** Formats a member's state for the trace of a failed run. */
function dumpState({ id, machine, quorum }: Member): string {
  const state = quorum?.state;
  const voters = state?.configurations.map(({ index, voters }) => `${index}:${voters.length}`);
  return JSON.stringify({
    id,
    machine: machine.state,
    role: state?.role.kind,
    hard: state?.hard,
    last: state?.log.last,
    base: state?.log.base,
    commitIndex: state?.commitIndex,
    electionDueAt: state?.electionDueAt,
    voters,
  });
}

/** How long the follower is isolated, in election timeouts. */
const isolationTimeouts = 6;
/** A leader notices at its next heartbeat after the timeout; its clock may have just been reset. */
const noticeTimeouts = 3;

/**
 * Checks on a healthy quorum that a follower returning from long isolation does not disrupt the
 * leader (rules pre-vote-changes-nothing and outsiders-cannot-raise-term), and that an isolated leader
 * steps down in time (rule step-down-without-majority).
 */
async function checkIsolation(
  world: World,
  members: readonly Member[],
  electionMs: number,
): Promise<void> {
  const leader = members.find(isLeader);
  const voters = leader?.quorum?.status.voters ?? [];
  if (leader === undefined || voters.length < 3) return;
  const follower = members.find(
    (member) => member !== leader && voters.some(({ id }) => id === member.id),
  );
  if (follower === undefined) return;
  const term = termOf(leader);
  isolate(world, members, follower);
  await world.time.advance(isolationTimeouts * electionMs);
  world.network.healAll();
  await world.time.advance(isolationTimeouts * electionMs);
  if (!isLeader(leader) || termOf(leader) !== term) {
    throw new Violation('undisturbed', 'a returning follower forced the leader to step down');
  }
  isolate(world, members, leader);
  await world.time.advance(noticeTimeouts * electionMs);
  if (isLeader(leader) && termOf(leader) === term) {
    throw new Violation('check-quorum', 'an isolated leader did not step down');
  }
  world.reach('quorum-undisturbed');
}

function isolate(world: World, members: readonly Member[], isolated: Member): void {
  for (const { machine } of members)
    if (machine !== isolated.machine)
      world.network.cutBoth(isolated.machine.nodeId, machine.nodeId);
}

function isLeader(member: Member): boolean {
  return member.isRunning && member.quorum?.state.role.kind === 'leader';
}

function termOf(member: Member): number | undefined {
  return member.quorum?.state.hard.term;
}
