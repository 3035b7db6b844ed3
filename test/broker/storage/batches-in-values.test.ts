/** The search behind bad bytes meets values that look like batches. In doubt it says damage. */
import { expect, test } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { batchHeaderBytes, layout } from '../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { flipBit, truncateFile } from '../../support/runtime/disk-damage.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
const payload = 400_000;
const first = batch({ baseOffset: 0 });

/** Heads that each claim half of the batch around them, with a wrong checksum. */
function heads(count: number): Buffer {
  const claimed = batch({ baseOffset: 2, payload: payload / 2, fill: 0 });
  return Buffer.alloc(count * batchHeaderBytes, claimed.subarray(0, batchHeaderBytes));
}

/** Three batches, of which the second holds the value. */
async function killedWith(value: Buffer): Promise<LogWorld> {
  const holder = batch({ baseOffset: 1, payload });
  holder.set(value, layout.records);
  holder.writeUInt32BE(crc32c(holder.subarray(layout.attributes)), layout.crc);
  const world = new LogWorld();
  await world.start();
  (await world.create()).append([first, holder, batch({ baseOffset: 2 })]);
  await world.settle();
  world.kill();
  return world;
}

test.each([
  ['a few heads', 'torn', heads(10)],
  ['more heads than are checked', 'damaged', heads(3_000)],
  ['a batch of an earlier offset', 'torn', first],
  ['a batch of a later offset', 'damaged', batch({ baseOffset: 2 })],
])('a torn batch that holds %s counts as %s', async (_, verdict, value) => {
  const world = await killedWith(value);
  truncateFile(world.disk, file, payload);
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict, logEndOffset: 1 }]);
});

test.each([10, 3_000])('%i heads do not hide the good batch behind a bad length', async (count) => {
  const world = await killedWith(heads(count));
  flipBit(world.disk, file, 8 * (first.length + layout.batchLength + 1) + 4);
  await world.start();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'damaged', logEndOffset: 1 }]);
});
