/** A follower whose disk is slower than the deletions of its leader. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startedFollower } from './started-follower.ts';

async function toldOfMany() {
  const follower = await startedFollower();
  const { world, sendBatch, sendStart } = follower;
  for (let at = 0; at < 100; at++) sendBatch(at, 10);
  await world.settle(500);
  world.stores.flushMs = 50;
  for (let start = 1; start < 100; start++) sendStart(start, 100);
  await world.settle(20);
  return follower;
}

it('goes on to the last start that it was told, and not through all before it', async () => {
  const { world, driver } = await toldOfMany();
  await world.settle(1_000);
  expect(driver.log.startOffset).toBe(99);
});

it('but not once the stream that told it is over', async () => {
  const { world, driver } = await toldOfMany();
  driver.step({ kind: 'stream-closed', stream: 1 });
  driver.step({ kind: 'leader-reachable', node: nodeId(1) });
  await world.settle(1_000);
  expect(driver.log.startOffset).toBe(1);
});
