/** A follower that is behind in very many partitions costs its leader bounded memory. */
import { expect, it } from 'vitest';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';
import { batch } from '../storage/batches.ts';
import { batchBytes, fed, rate, readMs } from './fed-follower.ts';

const partitions = 200;
const lengths = Array.from({ length: partitions }, () => 2);
const oneBatch = batch({ baseOffset: 0, payload: batchBytes }).length;
const isAdded = (): boolean => false;

it('little is read for a follower that takes nothing, and all is sent once it does', async () => {
  const time = new VirtualTime();
  const { bytesUntil, feed, link, disk } = fed(time, isAdded, lengths, () => true);
  await time.advance(3 * readMs);
  link.hasCredit = false;
  await time.advance(1_000);
  expect(disk.reads - bytesUntil(Infinity) / oneBatch).toBeLessThanOrEqual(32);
  link.hasCredit = true;
  feed.handlers.onDrain?.();
  await time.advance(1_000);
  expect(bytesUntil(Infinity)).toBe(2 * partitions * oneBatch);
});

it('a partition that is fed from memory does not wait for those that need the disk', async () => {
  const time = new VirtualTime();
  const { bytesUntil } = fed(time, isAdded, lengths, (partition) => partition < partitions - 1);
  await time.advance(readMs / 2);
  expect(bytesUntil(Infinity)).toBe(2 * oneBatch);
});

it('nor behind much of theirs on a thin link, which is kept busy', async () => {
  const time = new VirtualTime();
  const { bytesUntil, append, link } = fed(time, isAdded, [0, ...lengths], (at) => at > 0);
  link.bytesPerMs = 2_000;
  for (let seconds = 1; seconds <= 10; seconds++) {
    await time.advance(1_000);
    const before = bytesUntil(Infinity);
    append(0, 1);
    await time.advance(0);
    expect(bytesUntil(Infinity)).toBe(before + oneBatch);
    expect(link.busyUntilMs - time.now()).toBeLessThan(1_500);
    expect(bytesUntil(Infinity)).toBeGreaterThan(seconds * 1_000 * link.bytesPerMs);
  }
  await time.advance(11_000);
  expect(bytesUntil(Infinity)).toBe((2 * partitions + 10) * oneBatch);
});

it('little is held in memory for a follower on the move, which is still sent to at the rate', async () => {
  const time = new VirtualTime();
  const { bytesUntil, disk } = fed(
    time,
    () => true,
    lengths,
    () => true,
  );
  for (let tenths = 1; tenths <= 50; tenths++) {
    await time.advance(100);
    expect(disk.reads - bytesUntil(Infinity) / oneBatch).toBeLessThanOrEqual(32);
    // The reads that were under way when the rate was reached leave too.
    expect(bytesUntil(Infinity)).toBeLessThanOrEqual((rate * (tenths + 1)) / 10 + 17 * oneBatch);
  }
  await time.advance(37_000);
  expect(bytesUntil(Infinity)).toBe(2 * partitions * oneBatch);
});
