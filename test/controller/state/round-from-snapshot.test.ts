/** A controller learns of the round of a hand-over from a snapshot, and then has to decide it. */
import { describe, expect, it } from 'vitest';
import { slowGraceMs } from '../../../controller/state/core/rounds.ts';
import { DecisionWorld, fourBrokers, leaderAfter } from './decision-world.ts';
import { handOver, restore } from './snapshot-steps.ts';

/** The lead has gone from 1 to 2, which hands over to 3. Broker 1 lacks the last record, and answers first. */
function catchUp(behind: DecisionWorld): DecisionWorld {
  const active = fourBrokers();
  handOver(active, 2);
  active.electAll(2);
  handOver(active, 3);
  restore(behind, active);
  behind.answer('orders', 1, 1, 9);
  return behind;
}

describe.each([
  ['knew nothing of the partition', () => new DecisionWorld([1, 2, 3, 4])],
  ['knew an earlier leader', fourBrokers],
])('one that %s', (_, behind) => {
  it('waits for one that has every write at leader', () => {
    const world = catchUp(behind());
    expect(leaderAfter(world, slowGraceMs)).toBeUndefined();
    world.answer('orders', 3, 1, 10);
    expect(leaderAfter(world, 0)).toBe(3);
  });

  it('loses none where both of the hand-over stop', () => {
    const world = catchUp(behind());
    for (const id of [2, 3, 2, 3]) world.heartbeat(id, { wantsShutdown: true });
    expect(leaderAfter(world, slowGraceMs)).toBeUndefined();
    world.answer('orders', 3, 1, 10);
    expect(leaderAfter(world, 0)).toBe(3);
  });
});

it('one that knew the leader, and not its move, loses none where that stops', () => {
  const [active, standby] = [fourBrokers(), fourBrokers()];
  handOver(active, 2);
  restore(standby, active);
  standby.answer('orders', 3, 0, 9);
  standby.heartbeat(1, { wantsShutdown: true });
  expect(leaderAfter(standby, slowGraceMs)).toBeUndefined();
  standby.answer('orders', 2, 0, 10);
  expect(leaderAfter(standby, slowGraceMs)).toBe(2);
  expect(standby.heartbeat(1, { wantsShutdown: true }).mayShutDown).toBe(true);
});
