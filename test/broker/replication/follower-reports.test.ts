/** What a follower tells its leader, and how often: each frame wakes two nodes. */
import { expect, it } from 'vitest';
import { hang, onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { startedFollower } from './started-follower.ts';

it('a batch that is soon stored is reported once', async () => {
  const { world, reports, sendBatch } = await startedFollower();
  sendBatch(0);
  await world.settle(500);
  expect(reports).toEqual([{ logEnd: 1, storedEnd: 1 }]);
});

it('what is taken and not stored for long is reported as such: the leader may send more', async () => {
  const { world, reports, sendBatch } = await startedFollower();
  world.disk.faults.add(onOperation('sync'), hang);
  sendBatch(0);
  await world.settle(500);
  expect(reports).toEqual([{ logEnd: 1, storedEnd: 0 }]);
});

it('credit is given back for what is taken, but not while the disk is far behind', async () => {
  const { world, leader, sendBatch } = await startedFollower();
  const first = sendBatch(0);
  expect(leader.seen.creditBytes).toBe(first);
  world.disk.faults.add(onOperation('sync'), slowBy(1_000));
  let sent = first;
  for (let offset = 1; offset <= 20; offset++) sent += sendBatch(offset, 2 ** 20);
  await world.settle(500);
  expect(sent - leader.seen.creditBytes).toBeGreaterThan(4 * 2 ** 20);
  await world.settle(10_000);
  expect(leader.seen.creditBytes).toBe(sent);
});
