import { expect, it } from 'vitest';
import { ClusterTime } from '../../../broker/cluster/cluster-time.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';

const hourMs = 3_600_000;

function nodeOne() {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const told: string[] = [];
  const tell = (event: string): void => void told.push(event);
  const logger = { ...silentLogger, warn: tell, info: tell };
  const cluster = new ClusterTime(nodeId(1), { clock, logger });
  const hear = (from: number, aheadMs: number, askedMs = clock.now()): void =>
    cluster.observe({ from: nodeId(from), wallMs: clock.wall() + aheadMs, requestedMs: askedMs });
  return { time, clock, told, hear, heldBackMs: () => clock.wall() - cluster.confirmed() };
}

it('is the own, as far as the latest of the other clocks has come', () => {
  const { hear, heldBackMs } = nodeOne();
  expect(heldBackMs()).toBe(0);
  hear(2, -2 * hourMs);
  hear(1, 0);
  expect(heldBackMs()).toBe(2 * hourMs);
  hear(3, -hourMs);
  expect(heldBackMs()).toBe(hourMs);
  hear(2, hourMs);
  expect(heldBackMs()).toBe(0);
});

it('goes on while nobody is heard, and does not jump with the own clock', async () => {
  const { time, clock, hear, heldBackMs } = nodeOne();
  hear(2, 0);
  await time.advance(hourMs);
  expect(heldBackMs()).toBe(0);
  clock.jumpWall(hourMs);
  expect(heldBackMs()).toBe(hourMs);
});

it('is not confirmed by a clock that was ahead when its node went down', async () => {
  const { time, clock, hear, heldBackMs } = nodeOne();
  hear(2, 2 * hourMs);
  await time.advance(hourMs);
  hear(3, 0);
  clock.jumpWall(hourMs);
  expect(heldBackMs()).toBe(hourMs);
});

it('tells once of clocks that differ, and not of an answer that has waited', async () => {
  const { time, told, hear } = nodeOne();
  await time.advance(hourMs);
  hear(2, -hourMs, 0);
  expect(told).toEqual([]);
  for (const aheadMs of [-hourMs, hourMs, 0, 0]) hear(2, aheadMs);
  expect(told).toEqual(['clocks-differ', 'clocks-agree']);
});
