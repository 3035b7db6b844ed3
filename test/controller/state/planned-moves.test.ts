import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../controller/state/core/intents.ts';
import { decideElectLeader } from '../../../controller/state/core/operator-election.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { decideDeleteTopic } from '../../../controller/state/core/topics.ts';
import { defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import { errorTable } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber, storageId } from '../../../proto/model/ids.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, fourBrokers, refusal } from './decision-world.ts';

/** An operator wants another leader. */
function elect(world: DecisionWorld, topic: string, leader: number): void {
  world.commit(election(world, topic, leader));
}

function election(world: DecisionWorld, topic: string, leader: number) {
  const target = { topic, partition: partitionNumber(0), leader: nodeId(leader) };
  const how = { unclean: false, dryRun: false };
  return decideElectLeader(world.image, world.upkeep.rounds, { ...target, ...how });
}

describe('a planned move', () => {
  it.each([
    ['drain', 'broker 2 is drained'],
    ['remove', 'broker 2 is being removed'],
  ] as const)('to a broker to %s is refused with an error that nobody retries', (intent, why) => {
    const world = fourBrokers();
    world.commit(decideIntent(world.image, nodeId(2), intent));
    const { code, message } = refusal(election(world, 'orders', 2));
    expect(errorTable[code].retriable).toBe(false);
    expect(message).toContain(why);
  });

  it('is taken back when it is not done in time, and when the successor falls out of sync', () => {
    const world = fourBrokers();
    world.createTopic('other', { assignment: [[1, 4].map(nodeId)] });
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect([world.partition('orders').successor, world.partition('other').successor]).toEqual([
      2, 4,
    ]);
    world.heartbeat(2, { diskFailing: true });
    expect(world.partition('orders').successor).toBeUndefined();
    world.nowMs += 5000;
    world.settle();
    const kinds = world.events.map(({ kind }) => kind);
    expect(kinds.filter((kind) => kind === 'hand-over-cancelled').length).toBe(1);
    expect([world.partition('orders').successor, world.partition('other').successor]).toEqual([
      3, 4,
    ]);
  });

  it('goes back to the preferred leader, so many at a time', () => {
    const world = new DecisionWorld([1, 2, 3], { movesMax: 2, balanceMs: 1000 });
    world.createTopic('orders', {
      assignment: Array.from({ length: 5 }, () => [1, 2].map(nodeId)),
    });
    world.settle();
    world.restart(1, 2);
    world.electAll(2);
    for (const { partition } of [...world.topic('orders').partitions.values()]) {
      const leaderEpoch = world.partition('orders', partition).leaderEpoch;
      world.propose({
        ...world.proposal('orders', [2, 1]),
        partition,
        leaderEpoch,
        partitionEpoch: world.partition('orders', partition).partitionEpoch,
      });
    }
    world.nowMs += 1000;
    world.settle();
    const asked = () =>
      [...world.topic('orders').partitions.values()].filter(({ successor }) => successor === 1)
        .length;
    expect(asked()).toBe(2);
    world.nowMs += 1000;
    world.settle();
    expect(asked()).toBe(2);
  });

  it('off a stopped broker spreads the leaderships over the others', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', {
      assignment: Array.from({ length: 10 }, () => [1, 2, 3].map(nodeId)),
    });
    world.heartbeat(1, { wantsShutdown: true });
    world.settle();
    const successors = [...world.topic('orders').partitions.values()].map((one) => one.successor);
    expect(successors.filter((node) => node === 2).length).toBe(5);
    expect(successors.filter((node) => node === 3).length).toBe(5);
  });

  it('goes to the preferred leader if that can take it, else to the one that leads least', () => {
    const world = fourBrokers();
    world.createTopic('led-by-2', { assignment: [[nodeId(2)]] });
    world.createTopic('other', { assignment: [[2, 1, 4].map(nodeId)] });
    world.propose(world.proposal('other', [], { resigns: true }));
    world.electAll(1);
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect(['orders', 'other'].map((name) => world.partition(name).successor)).toEqual([3, 2]);
  });

  it('is not made to a replica whose storage is suspect', () => {
    const world = fourBrokers();
    world.restart(2, 2, { storageId: storageId(uuid(999)) });
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
  });

  it('back to the preferred leader is soon followed by those that had no room beside it', () => {
    const world = new DecisionWorld([1, 2], { movesMax: 2 });
    const assignment = Array.from({ length: 5 }, () => [1, 2].map(nodeId));
    const states = () => [...world.topic('orders').partitions.values()];
    const propose = (handedOverTo?: number): void => {
      for (const { partition, leaderEpoch, partitionEpoch, successor } of states()) {
        if (successor !== handedOverTo) continue;
        const change = { partition, leaderEpoch, partitionEpoch, handedOverTo: successor };
        world.propose(world.proposal('orders', [2, 1], change));
      }
    };
    world.createTopic('orders', { assignment });
    world.restart(1, 2);
    world.electAll(2);
    propose();
    world.nowMs += defaultUpkeep.balanceMs;
    for (let times = 0; times < 3; times++) {
      world.settle();
      propose(1);
      world.electAll(1);
      world.nowMs += 1000;
    }
    expect(states().map(({ leader }) => leader)).toEqual([1, 1, 1, 1, 1]);
  });

  it('to another successor than was asked before has as much time as any', () => {
    const world = fourBrokers();
    elect(world, 'orders', 2);
    world.nowMs += defaultUpkeep.moveTimeoutMs - 100;
    elect(world, 'orders', 3);
    world.nowMs += 100;
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
    world.nowMs += defaultUpkeep.moveTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
    expect([...world.upkeep.moves.missed]).toEqual([3]);
  });

  it('was missed by nobody whose replica is dropped, or who was fenced meanwhile', () => {
    const world = fourBrokers();
    elect(world, 'orders', 2);
    const without = { partition: partitionNumber(0), replicas: [1, 3].map(nodeId) };
    world.commit(decideReassignment(world.image, { topic: 'orders', ...without }));
    expect(world.events.map(({ reason }) => reason)).not.toContain('the leader is to go');
    elect(world, 'orders', 3);
    world.heartbeat(3, { diskFailing: true });
    world.heartbeat(3);
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: undefined });
    expect(world.upkeep.moves.missed.size).toBe(0);
  });

  it('that an operator takes back does not keep the next from its successor', () => {
    const world = fourBrokers();
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    elect(world, 'orders', 2);
    elect(world, 'orders', 1);
    world.heartbeat(1, { wantsShutdown: true });
    world.settle();
    expect(world.partition('orders').successor).toBe(2);
  });

  it.each([0, 1, 2])(
    'that is never done (%i) holds back no other for ever, nor any from elsewhere',
    (stuck) => {
      const world = new DecisionWorld([1, 2, 3]);
      const assignment = [2, 2, 2, 3, 3].map((other) => [1, other].map(nodeId));
      world.createTopic('orders', { assignment });
      const states = () => [...world.topic('orders').partitions.values()];
      /** Those that lead answer; the one that is stuck never does, while `isCut` neither do the others on node 2. */
      const handOver = (isCut = false): void => {
        for (const { partition, leaderEpoch, partitionEpoch, leader, successor } of states()) {
          if (successor === undefined || partition === stuck || (isCut && leader === 2)) continue;
          const change = { partition, leaderEpoch, partitionEpoch, handedOverTo: successor };
          world.propose(world.proposal('orders', [], change), leader);
        }
        world.electAll(1);
      };
      /** A balance, and what was not done in time by then. */
      const balance = (isCut = false): void => {
        world.nowMs += defaultUpkeep.balanceMs;
        world.settle();
        handOver(isCut);
        world.nowMs += defaultUpkeep.moveTimeoutMs;
        world.settle();
      };
      /** The preferred leader is in sync with what this one leads. */
      const join = (leader: number): void => {
        for (const state of states()) {
          if (state.leader !== leader) continue;
          const { partition, leaderEpoch, partitionEpoch } = state;
          const change = { partition, leaderEpoch, partitionEpoch };
          world.propose(world.proposal('orders', [1, leader], change), leader);
        }
      };
      const leaders = () => states().map(({ leader }) => leader);
      world.restart(1, 2);
      world.electAll(2);
      world.electAll(3);
      join(2);
      balance(true);
      expect(leaders()).toEqual([2, 2, 2, 3, 3]);
      join(3);
      balance(true);
      expect(leaders()).toEqual([2, 2, 2, 1, 1]);
      // Each of them stops its partition until it is given up: one at a time shows whether it can be done by now.
      const before = world.events.length;
      balance(true);
      expect(world.events.slice(before).map(({ kind }) => kind)).toEqual([
        'hand-over-asked',
        'hand-over-cancelled',
      ]);
      for (let times = 0; times < 3; times++) balance();
      expect(leaders()).toEqual([1, 1, 1, 1, 1].with(stuck, 2));
    },
  );

  it('whose round cannot be decided does not keep the room of others', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { movesMax: 1 });
    world.createTopic('lost', { assignment: [[1, 2].map(nodeId)] });
    world.createTopic('orders', { assignment: [[3, 4].map(nodeId)] });
    elect(world, 'lost', 2);
    world.propose(world.proposal('lost', [1, 2], { handedOverTo: nodeId(2) }));
    for (const id of [1, 2]) world.heartbeat(id, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.nowMs += defaultUpkeep.moveTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBe(4);
  });

  it('of a deleted topic does not keep the room of others', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { movesMax: 1 });
    world.createTopic('deleted', { assignment: [[1, 2].map(nodeId)] });
    world.createTopic('orders', { assignment: [[3, 4].map(nodeId)] });
    elect(world, 'deleted', 2);
    world.commit(decideDeleteTopic(world.image, 'deleted'));
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(4);
  });

  it('off a drained broker leaves alone what it only follows, and goes to no other drained one', () => {
    const world = fourBrokers();
    world.createTopic('followed', { assignment: [[3, 1, 4].map(nodeId)] });
    for (const id of [1, 2]) world.commit(decideIntent(world.image, nodeId(id), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
    expect(world.partition('followed').successor).toBeUndefined();
  });

  it('back to the preferred leader is not asked before that is in sync, nor while nobody leads', () => {
    const world = fourBrokers();
    world.restart(1, 2);
    world.electAll(2);
    world.createTopic('leaderless', { assignment: [[3, 4].map(nodeId)] });
    world.propose(world.proposal('leaderless', [3, 4], { resigns: true }));
    world.nowMs += defaultUpkeep.balanceMs;
    world.settle();
    expect(world.events.map(({ kind }) => kind)).not.toContain('hand-over-asked');
  });

  it('is tried again with one that missed it, whatever else waits for a leader', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('lost', { assignment: [[2, 1, 3].map(nodeId)] });
    world.createTopic('orders', { assignment: [[2, 4].map(nodeId)] });
    world.propose(world.proposal('lost', [2, 1, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    for (const id of [1, 3]) world.heartbeat(id, { diskFailing: true });
    world.propose(world.proposal('lost', [2], { resigns: true }));
    elect(world, 'orders', 4);
    world.propose(world.proposal('orders', [2, 4], { handedOverTo: nodeId(4) }));
    for (const id of [2, 4]) world.answer('orders', id, 1, 10);
    elect(world, 'orders', 2);
    world.nowMs += defaultUpkeep.moveTimeoutMs;
    world.settle();
    expect([...world.upkeep.moves.missed]).toEqual([2]);
    expect(world.partition('lost')).toMatchObject({ leader: undefined, isr: [2] });
    world.nowMs += defaultUpkeep.balanceMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 4, successor: 2 });
  });
});
