import { describe, expect, it } from 'vitest';
import { decideIntent } from '../../../../../controller/state/core/brokers/intents.ts';
import {
  decideMaintenance,
  defaultMaintenanceOptions,
  isMaintenanceDue,
} from '../../../../../controller/state/core/maintenance.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { nodeId, partitionNumber } from '../../../../../proto/model/ids.ts';
import {
  DecisionWorld,
  fourBrokers,
  leaderAfter,
  requestTransfer,
  restoreSnapshot,
  transferUntilElection,
} from '../../decision-world.ts';

describe('backoff after a failed leadership transfer off a draining broker', () => {
  const { rebalanceIntervalMs, transferTimeoutMs } = defaultMaintenanceOptions;

  /** Broker 1 leads and never completes a transfer. */
  function twoBrokers(): DecisionWorld {
    const world = new DecisionWorld([1, 2]);
    for (const name of ['orders', 'hindered'])
      world.createTopic(name, { assignment: [[1, 2].map(nodeId)] });
    return world;
  }

  function setIntent(world: DecisionWorld, intent: 'drain' | 'serve'): void {
    world.commit(decideIntent(world.image, nodeId(1), intent));
    world.settle();
  }

  /** Advances time and counts the transfers started for `orders/0`. */
  function transfersWithin(world: DecisionWorld, ms: number): number {
    world.events.length = 0;
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; world.settle()) world.nowMs += 200;
    return world.events.filter(
      ({ kind, subject }) => kind === 'leadership-transfer-started' && subject === 'orders/0',
    ).length;
  }

  it.each([
    ['balance', [2, 1]],
    ['reassignment', [2]],
  ])('expires even while a %s keeps failing on another partition', (_, replicas) => {
    const world = twoBrokers();
    const target = { topic: 'hindered', partition: partitionNumber(0) };
    world.commit(decideReassignment(world.image, { ...target, replicas: replicas.map(nodeId) }));
    transfersWithin(world, 2.5 * rebalanceIntervalMs);
    setIntent(world, 'drain');
    expect(transfersWithin(world, 4 * rebalanceIntervalMs)).toBeGreaterThan(1);
  });

  it('does not apply when the previous failure was long ago', () => {
    const world = twoBrokers();
    setIntent(world, 'drain');
    setIntent(world, 'serve');
    transfersWithin(world, 2 * rebalanceIntervalMs);
    setIntent(world, 'drain');
    expect(transfersWithin(world, transferTimeoutMs)).toBe(1);
  });

  it('causes no controller work until it expires', () => {
    const world = twoBrokers();
    setIntent(world, 'drain');
    transfersWithin(world, 4 * transferTimeoutMs);
    expect(world.partition('orders').successor).toBeUndefined();
    expect(isMaintenanceDue(world.maintenance, world.image, world.nowMs)).toBe(false);
    expect(transfersWithin(world, 5 * transferTimeoutMs)).toBe(1);
  });
});

describe('leadership transfer tracking when the controller misses intermediate metadata states', () => {
  const orders = { topic: 'orders', partition: partitionNumber(0) };
  const { transferTimeoutMs } = defaultMaintenanceOptions;

  function transferLeadership(world: DecisionWorld, to: number): void {
    transferUntilElection(world, to);
    world.electAll(to);
  }

  /** Both controllers see a transfer from 1 to 2 start. Only the active one sees it finish. */
  function withLaggingStandby(): readonly [DecisionWorld, DecisionWorld] {
    const [active, standby] = [fourBrokers(), fourBrokers()];
    requestTransfer(standby, 2);
    transferLeadership(active, 2);
    return [active, standby];
  }

  /** A transfer to 2 is overdue, and replica 3, which is being removed, is about to win. */
  function thirdIsBest(): DecisionWorld {
    const world = fourBrokers([['min.insync.replicas', '1']]);
    world.commit(decideReassignment(world.image, { ...orders, replicas: [nodeId(2)] }));
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(2) }));
    expect(leaderAfter(world, transferTimeoutMs)).toBeUndefined();
    world.report('orders', 3, 1, 10);
    world.report('orders', 1, 0, 10);
    return world;
  }

  it('restarts the timeout when another replica wins and the transfer is requested again', () => {
    const world = thirdIsBest();
    expect(leaderAfter(world, transferTimeoutMs)).toBe(3);
    expect(world.partition('orders').successor).toBe(2);
    leaderAfter(world, transferTimeoutMs);
    expect(world.partition('orders').successor).toBeUndefined();
  });

  it("restarts the timeout when the transfer is retried before another replica's election is committed", () => {
    const [committed, ahead] = [thirdIsBest(), thirdIsBest()];
    expect(leaderAfter(ahead, transferTimeoutMs)).toBe(3);
    ahead.commit(decideMaintenance(committed.maintenance, ahead.image, ahead.nowMs));
    expect(ahead.partition('orders').successor).toBe(2);
  });

  it('restarts the timeout when a snapshot shows the same target in a later epoch', () => {
    const [active, standby] = withLaggingStandby();
    transferLeadership(active, 1);
    requestTransfer(active, 2);
    standby.nowMs += transferTimeoutMs;
    restoreSnapshot(standby, active);
    standby.settle();
    expect(standby.partition('orders').successor).toBe(2);
  });

  it('does not record a failure when a snapshot hides a transfer there and back', () => {
    const [active, standby] = withLaggingStandby();
    transferLeadership(active, 1);
    restoreSnapshot(standby, active);
    standby.heartbeat(1, { wantsShutdown: true });
    standby.settle();
    expect(standby.partition('orders').successor).toBe(2);
  });
});
