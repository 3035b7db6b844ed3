import { describe, expect, it } from 'vitest';
import { decided } from '../../../controller/state/core/decision.ts';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { decideElectLeader } from '../../../controller/state/core/operator-election.ts';
import { opened, stepped, withRound } from '../../../controller/state/core/partition-step.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { decideAlterTopic } from '../../../controller/state/core/topic-config.ts';
import { decideDeleteTopic } from '../../../controller/state/core/topics.ts';
import { defaultUpkeep, isUpkeepDue } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber, storageId } from '../../../proto/model/ids.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { type DecisionWorld, fourBrokers, leaderAfter, leaderless } from './decision-world.ts';

const { graceMs } = defaultUpkeep;

describe('a round in which nobody answers any more', () => {
  it('is decided when its grace ends, for which the controller is woken', () => {
    const world = leaderless();
    leaderAfter(world, 100);
    world.answer('orders', 2, 1, 10);
    expect(world.upkeep.rounds.graceEndsMs).toBe(100 + graceMs);
    expect(leaderAfter(world, graceMs - 1)).toBeUndefined();
    expect(leaderAfter(world, 1)).toBe(2);
    expect(world.upkeep.rounds.graceEndsMs).toBe(Infinity);
    expect(isUpkeepDue(world.upkeep, world.image, world.nowMs)).toBe(false);
  });

  it('is decided at once when a broker is unfenced that answered before', () => {
    const world = leaderless();
    for (const id of [2, 3]) world.heartbeat(id, { diskFailing: true });
    world.answer('orders', 3, 1, 10);
    expect(leaderAfter(world, 100)).toBeUndefined();
    world.heartbeat(3);
    expect(leaderAfter(world, 0)).toBe(3);
  });

  it('is decided within a second after the topic was told to go on with the longest', () => {
    const world = fourBrokers();
    world.propose(world.proposal('orders', [1, 2, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    world.restart(1, 2);
    for (const id of [1, 2, 3])
      world.answerWith('orders', id, { verified: 1, end: 10 * id, suspect: true });
    expect(leaderAfter(world, 100)).toBeUndefined();
    const set = new Map([['unclean.recovery', 'longest']]);
    world.commit(decideAlterTopic(world.image, { name: 'orders', set, reset: [] }));
    expect(leaderAfter(world, 1000)).toBe(3);
    // Nobody is known to agree with the winner.
    expect(world.partition('orders')).toMatchObject({ semiSyncMembers: [], semiSyncReplicas: 0 });
  });

  it('is told of after a second, once, and again when it waits for others', () => {
    const world = leaderless();
    const told = () =>
      world.events.filter(({ kind }) => kind === 'round-waiting').map(({ evidence }) => evidence);
    leaderAfter(world, 500);
    expect(told()).toEqual([]);
    for (let seconds = 0; seconds < 3; seconds++) leaderAfter(world, 1000);
    world.restart(2, 2, { storageId: storageId(uuid(902)) });
    leaderAfter(world, 0);
    expect(told()).toMatchObject([{ waitingFor: '2,3' }, { waitingFor: '3' }]);
  });

  it('says that only an unclean election goes on once no replica is eligible', () => {
    const world = leaderless();
    for (const id of [1, 2, 3]) world.restart(id, 2, { storageId: storageId(uuid(900 + id)) });
    leaderAfter(world, 2000);
    expect(world.events.findLast(({ kind }) => kind === 'round-waiting')?.reason).toContain(
      'only an unclean election goes on',
    );
  });
});

describe('a round', () => {
  it('keeps its answers when its sets change, and when another topic is deleted', () => {
    const world = leaderless();
    world.createTopic('other', { assignment: [[nodeId(2)]] });
    world.answer('orders', 2, 1, 10);
    world.commit(decideDeleteTopic(world.image, 'other'));
    world.heartbeat(3, { diskFailing: true });
    expect(leaderAfter(world, 0)).toBe(2);
  });

  it('has a whole grace again after it has lost the answer that made it decidable', () => {
    const world = leaderless();
    world.answer('orders', 2, 1, 10);
    world.restart(2, 2);
    expect(leaderAfter(world, 100)).toBeUndefined();
    world.answer('orders', 2, 1, 10);
    world.answer('orders', 3, 1, 11);
    expect(world.partition('orders').leader).toBe(3);
  });

  it('is not disturbed by an answer that comes after it was decided', () => {
    const world = leaderless();
    world.answer('orders', 2, 1, 10);
    world.passGrace();
    world.answer('orders', 3, 1, 99);
    expect(world.partition('orders').leader).toBe(2);
  });

  it.each<[string, (world: DecisionWorld) => void]>([
    ['is drained', (world) => world.commit(decideIntent(world.image, nodeId(2), 'drain'))],
    [
      'stops',
      (world) => {
        world.createTopic('led-by-2', { assignment: [[2, 3].map(nodeId)] });
        world.heartbeat(2, { wantsShutdown: true });
      },
    ],
    [
      'missed a hand-over',
      (world) => {
        world.commit(decideIntent(world.image, nodeId(1), 'drain'));
        world.settle();
        leaderAfter(world, defaultUpkeep.moveTimeoutMs);
      },
    ],
  ])('elects of equal answers not the one whose broker %s', (_, prepare) => {
    const world = fourBrokers();
    prepare(world);
    world.heartbeat(1, { diskFailing: true });
    for (const id of [2, 3]) world.answer('orders', id, 1, 10);
    expect(world.partition('orders').leader).toBe(3);
  });

  it('elects a replica that is to be dropped only if it has more', () => {
    const leaders = [10, 11].map((end) => {
      const world = leaderless();
      const move = { topic: 'orders', partition: partitionNumber(0), replicas: [nodeId(3)] };
      world.commit(decideReassignment(world.image, move));
      world.answer('orders', 2, 1, end);
      world.answer('orders', 3, 1, 10);
      return world.partition('orders').leader;
    });
    expect(leaders).toEqual([3, 2]);
  });
});

describe('a round after a recovery of the quorum', () => {
  /** Nobody knows who was in sync last: all are eligible but those known as suspect. */
  function recovered(...suspects: number[]): DecisionWorld {
    const world = leaderless();
    const topic = world.topic('orders');
    const state = world.partition('orders');
    const elr = state.replicas.filter((node) => !suspects.includes(node));
    const sets = { isr: [], elr, suspects: suspects.map(nodeId) };
    const next = stepped(topic, state, { ...withRound(state, 'operator'), ...sets });
    world.commit(decided(undefined, [opened(topic.topicId, next)]));
    return world;
  }

  it('waits a while for replicas that may have been in sync since', () => {
    const world = recovered();
    world.answer('orders', 2, 1, 10);
    world.nowMs += 2_000;
    world.passGrace();
    expect(world.events.at(-1)).toMatchObject({
      kind: 'round-waiting',
      evidence: { waitingFor: '1,3' },
    });
    world.nowMs += 26_000;
    world.passGrace();
    expect(world.partition('orders').leader).toBeUndefined();
    world.nowMs += 2_000;
    world.passGrace();
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [2], elr: [] });
    expect(world.events.at(-1)).toMatchObject({ kind: 'unclean-election' });
  });

  it('is clean, and waits only for brokers that run, once fewer replicas are missing than the minimum', () => {
    const world = recovered();
    for (const id of [2, 3]) world.answer('orders', id, 1, 10 * id);
    expect(leaderAfter(world, 4_999)).toBeUndefined();
    leaderAfter(world, 1);
    expect(world.events.at(-1)).toMatchObject({ kind: 'leader-elected', evidence: { leader: 3 } });
  });

  it('leaves eligible only who has as much as the winner', () => {
    const world = recovered();
    for (const id of [2, 3]) world.answer('orders', id, 1, 10);
    leaderAfter(world, 5_000);
    const { isr, elr } = world.partition('orders');
    expect([isr.length, [...isr, ...elr].sort((a, b) => a - b)]).toEqual([1, [2, 3]]);
  });

  it('does not tell an operator that a replica has everything, because it was in sync once', () => {
    const world = recovered();
    world.answer('orders', 2, 1, 10);
    const dryRun = { topic: 'orders', partition: partitionNumber(0), unclean: false, dryRun: true };
    const { candidates } = world.commit(
      decideElectLeader(world.image, world.upkeep.rounds, dryRun),
    );
    expect(candidates).toMatchObject([
      { nodeId: 2, why: 'whether it was in sync is lost with the quorum' },
    ]);
  });

  it.each([
    ['says that it is suspect', [], true],
    ['is known as suspect', [3], false],
  ])('counts a replica as missing that %s', (_, suspects, saysSo) => {
    const world = recovered(...suspects);
    world.answer('orders', 2, 1, 10);
    world.answerWith('orders', 3, { verified: 1, end: 10, suspect: saysSo });
    expect(leaderAfter(world, 10_000)).toBeUndefined();
  });
});
