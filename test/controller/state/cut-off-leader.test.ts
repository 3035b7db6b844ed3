/** Broker 1 leads 2 and 3, and offers the lead with a shrink (rule B3.20). */
import { expect, it } from 'vitest';
import { decided } from '../../../controller/state/core/decision.ts';
import { successorGraceMs } from '../../../controller/state/core/rounds.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { type DecisionWorld, fourBrokers, leaderAfter } from './decision-world.ts';

function offered(successor: number, kept = [1], world = fourBrokers()): DecisionWorld {
  world.propose(world.proposal('orders', kept, { offeredTo: nodeId(successor) }));
  return world;
}

it('elects the successor among equals, and everybody stays eligible', () => {
  const world = offered(3);
  for (const id of [1, 2, 3]) world.answer('orders', id, 1, 10);
  expect(world.partition('orders')).toMatchObject({ leader: 3, isr: [3], elr: [2, 1] });
  const opened = world.events.find(({ kind }) => kind === 'round-opened');
  expect(opened?.reason).toBe('broker 1 gives way: its followers do not reach it');
});

it('elects the other follower if the successor is late', () => {
  const world = offered(3);
  for (const id of [1, 2]) world.answer('orders', id, 1, 10);
  expect(leaderAfter(world, successorGraceMs)).toBe(2);
});

it('tells the leader that its epoch is over', () => {
  const world = fourBrokers();
  const answer = world.propose(world.proposal('orders', [1], { offeredTo: nodeId(3) }));
  expect(answer).toMatchObject({ code: 'FENCED_LEADER_EPOCH' });
});

it('elects the former leader if the others do not answer', () => {
  const world = offered(3);
  world.answer('orders', 1, 1, 10);
  expect(leaderAfter(world, successorGraceMs)).toBe(1);
});

it.each([
  ['the leader keeps the minimum', 3, [1, 2]],
  ['the successor is the leader', 1, [1]],
  ['the successor is no replica', 4, [1]],
])('commits the shrink alone where %s', (_, successor, isr) => {
  expect(offered(successor, isr).partition('orders')).toMatchObject({ leader: 1, isr });
});

it.each([2, 3])('commits the shrink alone where broker %i stops', (id) => {
  const world = fourBrokers();
  const broker = world.image.brokers.get(nodeId(id));
  if (broker === undefined) throw new Error('it is registered');
  world.commit(decided(undefined, [record('brokerStopping', broker)]));
  expect(offered(3, [1], world).partition('orders')).toMatchObject({ leader: 1, isr: [1] });
});

/** Broker 1 gives way, and is in sync at once. Tells after how many seconds the balance has given it the lead back. */
function secondsUntilBack(world: DecisionWorld, meanwhile?: () => void): number {
  const elect = (): void => {
    for (const id of [1, 2, 3]) world.answer('orders', id, 1, 10);
  };
  offered(2, [1], world);
  elect();
  meanwhile?.();
  world.propose(world.proposal('orders', [1, 2, 3]));
  let seconds = 0;
  for (; world.partition('orders').successor === undefined && seconds < 3_600; seconds += 30)
    leaderAfter(world, 30_000);
  world.propose(world.proposal('orders', [1, 2, 3], { handedOverTo: nodeId(1) }));
  elect();
  return seconds;
}

it('gives the lead back later each time, and soon again where that is long ago', () => {
  const world = fourBrokers();
  const pauses = Array.from({ length: 8 }, () => secondsUntilBack(world));
  expect(pauses).toEqual([30, 30, 60, 120, 240, 480, 600, 600]);
  expect(leaderAfter(world, 600_000)).toBe(1);
  expect(secondsUntilBack(world)).toBe(30);
});

it('gives it back soon to a broker that has restarted', () => {
  const world = fourBrokers();
  for (let times = 0; times < 4; times++) secondsUntilBack(world);
  expect(secondsUntilBack(world, () => world.restart(1, 2))).toBe(30);
});

it('prefers another to the one that gave way when the new leader stops', () => {
  const world = offered(2);
  for (const id of [1, 2, 3]) world.answer('orders', id, 1, 10);
  world.propose(world.proposal('orders', [1, 2, 3]));
  world.heartbeat(2, { wantsShutdown: true });
  world.settle();
  expect(world.partition('orders').successor).toBe(3);
});
