/** A follower whose disk is slower than the deletions of its leader, or fails at one. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import { startedFollower } from './started-follower.ts';

async function withRecords() {
  const follower = await startedFollower();
  const { world, sendBatch } = follower;
  for (let at = 0; at < 100; at++) sendBatch(at, 10);
  await world.settle(500);
  return follower;
}

async function toldOfMany() {
  const follower = await withRecords();
  const { world, sendStart } = follower;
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

it('tries a deletion that failed again, though a leader tells each start only once', async () => {
  const { world, driver, sendStart } = await withRecords();
  world.disk.faults.add(onOperation('remove'), failWith('EMFILE'));
  sendStart(100, 100);
  await world.settle(100);
  expect(driver.state.log.start).toBe(0);
  world.disk.faults.clear();
  await world.settle(2_000);
  expect(driver.state.log.start).toBe(100);
});

it('learns the start that it reports from the leader where the log has moved on without it', async () => {
  const { world, driver, log, sendStart } = await withRecords();
  sendStart(0, 100);
  await world.settle(100);
  // As the retention does that was begun for the replica before this one.
  await world.run(log.deleteRecords(offset(60)));
  sendStart(50, 100);
  await world.settle(100);
  expect(driver.state.log.start).toBe(60);
});
