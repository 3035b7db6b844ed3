/** No checksum covers the epoch of a batch: what is read from the files is compared with the history. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const path = `/data/logs/${keyOf(0).topicId}-0/00000000000000000000.log`;
const batchBytes = batch({ baseOffset: 0, count: 10 }).length;

/** Three batches of ten records, in epochs 2, 3 and 5. */
async function threeEpochs() {
  const world = new LogWorld();
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  log.append([2, 3, 5].map((epoch, at) => batch({ baseOffset: 10 * at, count: 10, epoch })));
  await world.settle();
  await world.run(log.flush());
  const read = async (from: number) =>
    log.read({ from: offset(from), maxBytes: 1, upTo: offset(30) });
  const flipEpoch = (nth: number, bit: number): void =>
    flipBit(world.disk, path, 8 * (nth * batchBytes + layout.leaderEpoch + 3) + bit);
  return { world, log, read, flipEpoch };
}

test.each([
  ['fell', 0],
  ['rose', 2],
])('an epoch that %s is damage, also in the only batch of a read', async (_, bit) => {
  const { world, read, flipEpoch } = await threeEpochs();
  flipEpoch(1, bit);
  expect(await world.run(read(0))).toMatchObject({ endOffset: 10 });
  await expect(world.run(read(10))).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
});

test('the batch in which a log begins is judged like the others, by readers and by the search', async () => {
  const { world, log, read, flipEpoch } = await threeEpochs();
  log.setHighWatermark(offset(30));
  await world.run(log.deleteRecords(offset(15)));
  const throttle = new TokenBucket(world.clock, Number.POSITIVE_INFINITY);
  const search = async () => (await world.run(world.directory.scrub(log.key, throttle)))?.damage;
  expect(await world.run(read(15))).toMatchObject({ endOffset: 20 });
  expect(await search()).toBeUndefined();
  flipEpoch(1, 0);
  await expect(world.run(read(15))).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
  expect(await search()).toMatchObject({ at: 10 });
});

test('batches that are being cut are no damage, though the history has lost their epoch', async () => {
  const { world, log, read } = await threeEpochs();
  world.stores.flushMs = 100;
  const cut = log.truncateTo(offset(20), { keepCopy: false });
  await world.settle(50);
  expect(log.epochs).toHaveLength(2);
  expect(await world.run(read(20))).toMatchObject({ endOffset: 30 });
  await world.run(cut);
});
