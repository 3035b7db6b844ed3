import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import { decideElectLeader } from '../../../../../controller/state/core/elections/operator-election.ts';
import { defaultMaintenanceOptions } from '../../../../../controller/state/core/maintenance.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { decideDeleteTopic } from '../../../../../controller/state/core/topics/topics.ts';
import type { PartitionState } from '../../../../../proto/metadata/records.ts';
import { errorTable } from '../../../../../proto/model/errors.ts';
import { nodeId, partitionNumber, storageId } from '../../../../../proto/model/ids.ts';
import { uuid } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, fourBrokers, rejection } from '../../decision-world.ts';

/** Requests a transfer as an operator. */
function elect(world: DecisionWorld, topic: string, leader: number): void {
  world.commit(decideElection(world, topic, leader));
}

function decideElection(world: DecisionWorld, topic: string, leader: number) {
  const target = { topic, partition: partitionNumber(0), leader: nodeId(leader) };
  const how = { unclean: false, dryRun: false };
  return decideElectLeader(world.image, world.maintenance.elections, { ...target, ...how });
}

describe('leadership transfer', () => {
  it.each([
    ['drain', 'broker 2 is drained'],
    ['remove', 'broker 2 is being removed'],
  ] as const)(
    'fails with a non-retriable error when the target broker is marked for %s',
    (intent, reason) => {
      const world = fourBrokers();
      world.commit(decideIntent(world.image, nodeId(2), intent));
      const { code, message } = rejection(decideElection(world, 'orders', 2));
      expect(errorTable[code].retriable).toBe(false);
      expect(message).toContain(reason);
    },
  );

  it('is cancelled on timeout or when the successor leaves the ISR', () => {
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
    expect(kinds.filter((kind) => kind === 'leadership-transfer-cancelled').length).toBe(1);
    expect([world.partition('orders').successor, world.partition('other').successor]).toEqual([
      3, 4,
    ]);
  });

  it('restores preferred leaders up to the concurrency limit', () => {
    const world = new DecisionWorld([1, 2, 3], { maxTransfers: 2, rebalanceIntervalMs: 1000 });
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
    const pendingTransfers = () =>
      [...world.topic('orders').partitions.values()].filter(({ successor }) => successor === 1)
        .length;
    expect(pendingTransfers()).toBe(2);
    world.nowMs += 1000;
    world.settle();
    expect(pendingTransfers()).toBe(2);
  });

  it('spreads the leaderships of a stopping broker evenly', () => {
    const world = new DecisionWorld([1, 2, 3]);
    world.createTopic('orders', {
      assignment: Array.from({ length: 10 }, () => [1, 2, 3].map(nodeId)),
    });
    world.heartbeat(1, { wantsShutdown: true });
    world.settle();
    const successors = [...world.topic('orders').partitions.values()].map(
      (state) => state.successor,
    );
    expect(successors.filter((node) => node === 2).length).toBe(5);
    expect(successors.filter((node) => node === 3).length).toBe(5);
  });

  it('picks the preferred leader if possible, or else the broker with the fewest leaderships', () => {
    const world = fourBrokers();
    world.createTopic('led-by-2', { assignment: [[nodeId(2)]] });
    world.createTopic('other', { assignment: [[2, 1, 4].map(nodeId)] });
    world.propose(world.proposal('other', [], { resigns: true }));
    world.electAll(1);
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect(['orders', 'other'].map((name) => world.partition(name).successor)).toEqual([3, 2]);
  });

  it('never targets a replica with possible data loss', () => {
    const world = fourBrokers();
    world.restart(2, 2, { storageId: storageId(uuid(999)) });
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
  });

  it('resumes a rebalance a second after it hit the concurrency limit', () => {
    const world = new DecisionWorld([1, 2], { maxTransfers: 2 });
    const assignment = Array.from({ length: 5 }, () => [1, 2].map(nodeId));
    const states = () => [...world.topic('orders').partitions.values()];
    const propose = (transferredTo?: number): void => {
      for (const { partition, leaderEpoch, partitionEpoch, successor } of states()) {
        if (successor !== transferredTo) continue;
        const change = { partition, leaderEpoch, partitionEpoch, transferredTo: successor };
        world.propose(world.proposal('orders', [2, 1], change));
      }
    };
    world.createTopic('orders', { assignment });
    world.restart(1, 2);
    world.electAll(2);
    propose();
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    for (let times = 0; times < 3; times++) {
      world.settle();
      propose(1);
      world.electAll(1);
      world.nowMs += 1000;
    }
    expect(states().map(({ leader }) => leader)).toEqual([1, 1, 1, 1, 1]);
  });

  it('restarts its timeout when redirected to another successor', () => {
    const world = fourBrokers();
    elect(world, 'orders', 2);
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs - 100;
    elect(world, 'orders', 3);
    world.nowMs += 100;
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBeUndefined();
    expect([...world.maintenance.transfers.failedTargets]).toEqual([3]);
  });

  it('does not count as failed when the successor is removed or fenced', () => {
    const world = fourBrokers();
    elect(world, 'orders', 2);
    const without = { partition: partitionNumber(0), replicas: [1, 3].map(nodeId) };
    world.commit(decideReassignment(world.image, { topic: 'orders', ...without }));
    expect(world.events.map(({ reason }) => reason)).not.toContain(
      'transferring leadership off a replica that is being removed',
    );
    elect(world, 'orders', 3);
    world.heartbeat(3, { diskFailing: true });
    world.heartbeat(3);
    expect(world.partition('orders')).toMatchObject({ leader: 1, successor: undefined });
    expect(world.maintenance.transfers.failedTargets.size).toBe(0);
  });

  it('does not count as failed when an operator cancels it', () => {
    const world = fourBrokers();
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    elect(world, 'orders', 2);
    elect(world, 'orders', 1);
    world.heartbeat(1, { wantsShutdown: true });
    world.settle();
    expect(world.partition('orders').successor).toBe(2);
  });

  it.each([0, 1, 2])(
    'rebalances all other partitions when partition %i never completes its transfer',
    (stuck) => {
      const world = new DecisionWorld([1, 2, 3]);
      const assignment = [2, 2, 2, 3, 3].map((other) => [1, other].map(nodeId));
      world.createTopic('orders', { assignment });
      const states = () => [...world.topic('orders').partitions.values()];
      /** Completes all transfers except the stuck one and, if `isIsolated`, those from broker 2. */
      const completeTransfers = (isIsolated = false): void => {
        for (const { partition, leaderEpoch, partitionEpoch, leader, successor } of states()) {
          if (successor === undefined || partition === stuck || (isIsolated && leader === 2))
            continue;
          const change = { partition, leaderEpoch, partitionEpoch, transferredTo: successor };
          world.propose(world.proposal('orders', [], change), leader);
        }
        world.electAll(1);
      };
      /** Runs a rebalance and lets unfinished transfers time out. */
      const balance = (isIsolated = false): void => {
        world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
        world.settle();
        completeTransfers(isIsolated);
        world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
        world.settle();
      };
      /** Adds the preferred leader to the ISR of the partitions that `leader` leads. */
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
      // Each attempt pauses a partition, so a failing pair is probed with only one.
      const before = world.events.length;
      balance(true);
      expect(world.events.slice(before).map(({ kind }) => kind)).toEqual([
        'leadership-transfer-started',
        'leadership-transfer-cancelled',
      ]);
      for (let times = 0; times < 3; times++) balance();
      expect(leaders()).toEqual([1, 1, 1, 1, 1].with(stuck, 2));
    },
  );

  it('stops counting towards the concurrency limit when its election cannot be decided', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { maxTransfers: 1 });
    world.createTopic('lost', { assignment: [[1, 2].map(nodeId)] });
    world.createTopic('orders', { assignment: [[3, 4].map(nodeId)] });
    elect(world, 'lost', 2);
    world.propose(world.proposal('lost', [1, 2], { transferredTo: nodeId(2) }));
    for (const id of [1, 2]) world.heartbeat(id, { diskFailing: true });
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
    world.settle();
    expect(world.partition('orders').successor).toBe(4);
  });

  it('stops counting towards the concurrency limit when its topic is deleted', () => {
    const world = new DecisionWorld([1, 2, 3, 4], { maxTransfers: 1 });
    world.createTopic('deleted', { assignment: [[1, 2].map(nodeId)] });
    world.createTopic('orders', { assignment: [[3, 4].map(nodeId)] });
    elect(world, 'deleted', 2);
    world.commit(decideDeleteTopic(world.image, 'deleted'));
    world.commit(decideIntent(world.image, nodeId(3), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(4);
  });

  it('drains only partitions that the broker leads, and never to another drained broker', () => {
    const world = fourBrokers();
    world.createTopic('followed', { assignment: [[3, 1, 4].map(nodeId)] });
    for (const id of [1, 2]) world.commit(decideIntent(world.image, nodeId(id), 'drain'));
    world.settle();
    expect(world.partition('orders').successor).toBe(3);
    expect(world.partition('followed').successor).toBeUndefined();
  });

  it('does not restore a preferred leader that is out of sync or has an election open', () => {
    const world = fourBrokers();
    world.restart(1, 2);
    world.electAll(2);
    world.createTopic('leaderless', { assignment: [[3, 4].map(nodeId)] });
    world.propose(world.proposal('leaderless', [3, 4], { resigns: true }));
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    expect(world.events.map(({ kind }) => kind)).not.toContain('leadership-transfer-started');
  });

  it('retries a failed successor even while another of its partitions is leaderless', () => {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('lost', { assignment: [[2, 1, 3].map(nodeId)] });
    world.createTopic('orders', { assignment: [[2, 4].map(nodeId)] });
    world.propose(world.proposal('lost', [2, 1, 3], { semiSync: 'open', semiSyncReplicas: 2 }));
    for (const id of [1, 3]) world.heartbeat(id, { diskFailing: true });
    world.propose(world.proposal('lost', [2], { resigns: true }));
    elect(world, 'orders', 4);
    world.propose(world.proposal('orders', [2, 4], { transferredTo: nodeId(4) }));
    for (const id of [2, 4]) world.report('orders', id, 1, 10);
    elect(world, 'orders', 2);
    world.nowMs += defaultMaintenanceOptions.transferTimeoutMs;
    world.settle();
    expect([...world.maintenance.transfers.failedTargets]).toEqual([2]);
    expect(world.partition('lost')).toMatchObject({ leader: undefined, isr: [2] });
    world.nowMs += defaultMaintenanceOptions.rebalanceIntervalMs;
    world.settle();
    expect(world.partition('orders')).toMatchObject({ leader: 4, successor: 2 });
  });
});

describe('draining a broker when stuck leadership transfers fill the concurrency limit', () => {
  const { maxTransfers, transferTimeoutMs } = defaultMaintenanceOptions;

  function statesOf(world: DecisionWorld): PartitionState[] {
    return [...world.topic('orders').partitions.values()];
  }

  /** Broker 1 is drained. */
  function drained(assignment: number[][]): DecisionWorld {
    const world = new DecisionWorld([1, 2, 3, 4]);
    world.createTopic('orders', { assignment: assignment.map((ids) => ids.map(nodeId)) });
    world.commit(decideIntent(world.image, nodeId(1), 'drain'));
    return world;
  }

  /**
   * Ten times: completes the transfers to `to` of partitions `from` and up, and times out the rest.
   */
  function completeTransfers(world: DecisionWorld, to: number, from = 0): void {
    for (let times = 0; times < 10; times++) {
      world.settle();
      for (const { partition, leaderEpoch, partitionEpoch, leader, successor } of statesOf(world)) {
        if (successor !== to || partition < from) continue;
        const change = { partition, leaderEpoch, partitionEpoch, transferredTo: successor };
        world.propose(world.proposal('orders', [], change), leader);
      }
      world.electAll(to);
      world.nowMs += transferTimeoutMs;
    }
  }

  function ledBy(world: DecisionWorld, id: number): number {
    return statesOf(world).filter(({ leader }) => leader === id).length;
  }

  it('still transfers the partitions that a third broker can take', () => {
    const world = drained(Array.from({ length: 4 * maxTransfers }, (_, at) => [1, 2 + (at % 2)]));
    completeTransfers(world, 3);
    expect(ledBy(world, 3)).toBe(2 * maxTransfers);
  });

  it('still allows the transfers needed to shut down another broker', () => {
    const world = drained([...Array.from({ length: maxTransfers }, () => [1, 2]), [4, 3]]);
    completeTransfers(world, 3);
    world.settle();
    world.heartbeat(4, { wantsShutdown: true });
    world.settle();
    expect(world.partition('orders', maxTransfers).successor).toBe(3);
  });

  it('eventually transfers the remaining partitions, even to the same target broker', () => {
    const world = drained(Array.from({ length: maxTransfers + 10 }, () => [1, 2]));
    completeTransfers(world, 2, maxTransfers);
    expect(ledBy(world, 2)).toBe(10);
  });
});
