/** One change, or a snapshot, passes over the end of a move: what it shows may be of another one. */
import { expect, it } from 'vitest';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { decideUpkeep, defaultUpkeep } from '../../../controller/state/core/upkeep.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { type DecisionWorld, fourBrokers, leaderAfter } from './decision-world.ts';
import { askHandOver, handOver, restore } from './snapshot-steps.ts';

const orders = { topic: 'orders', partition: partitionNumber(0) };
const { moveTimeoutMs } = defaultUpkeep;

function moveLead(world: DecisionWorld, to: number): void {
  handOver(world, to);
  world.electAll(to);
}

/** Both know that 1 is asked to hand over to 2; the standby hears nothing more. */
function asked(): readonly [DecisionWorld, DecisionWorld] {
  const [active, standby] = [fourBrokers(), fourBrokers()];
  askHandOver(standby, 2);
  moveLead(active, 2);
  return [active, standby];
}

/** The round for 2 is open after the time of the move, and 3 is going to win it, whose replica is to be dropped. */
function thirdIsBest(): DecisionWorld {
  const world = fourBrokers([['min.insync.replicas', '1']]);
  world.commit(decideReassignment(world.image, { ...orders, replicas: [nodeId(2)] }));
  world.propose(world.proposal('orders', [1, 2, 3], { handedOverTo: nodeId(2) }));
  expect(leaderAfter(world, moveTimeoutMs)).toBeUndefined();
  world.answer('orders', 3, 1, 10);
  world.answer('orders', 1, 0, 10);
  return world;
}

it('a successor that is asked again by the election of a third replica has its whole time', () => {
  const world = thirdIsBest();
  expect(leaderAfter(world, moveTimeoutMs)).toBe(3);
  expect(world.partition('orders').successor).toBe(2);
  leaderAfter(world, moveTimeoutMs);
  expect(world.partition('orders').successor).toBeUndefined();
});

it('also where the upkeep is decided in one change with that election', () => {
  const [committed, ahead] = [thirdIsBest(), thirdIsBest()];
  expect(leaderAfter(ahead, moveTimeoutMs)).toBe(3);
  ahead.commit(decideUpkeep(committed.upkeep, ahead.image, ahead.nowMs));
  expect(ahead.partition('orders').successor).toBe(2);
});

it('so has one that a snapshot shows asked in a later epoch', () => {
  const [active, standby] = asked();
  moveLead(active, 1);
  askHandOver(active, 2);
  standby.nowMs += moveTimeoutMs;
  restore(standby, active);
  standby.settle();
  expect(standby.partition('orders').successor).toBe(2);
});

it('a successor that took over and gave the lead back has missed nothing', () => {
  const [active, standby] = asked();
  moveLead(active, 1);
  restore(standby, active);
  standby.heartbeat(1, { wantsShutdown: true });
  standby.settle();
  expect(standby.partition('orders').successor).toBe(2);
});
