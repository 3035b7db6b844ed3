import { describe, expect, it } from 'vitest';
import { logName } from '../../../../broker/storage/log-key.ts';
import { batchHeaderBytes, layout } from '../../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { flipBit, truncateFile } from '../../../support/runtime/disk-damage.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const file = `/data/logs/${logName(keyOf(0))}/${'0'.repeat(20)}.log`;
const payload = 400_000;
const first = batch({ baseOffset: 0 });

/** Batch headers with wrong checksums, each claiming half the size of the enclosing batch. */
function fakeHeaders(count: number): Buffer {
  const claimed = batch({ baseOffset: 2, payload: payload / 2, fill: 0 });
  return Buffer.alloc(count * batchHeaderBytes, claimed.subarray(0, batchHeaderBytes));
}

/** Appends three batches, with `value` inside the second, and kills the process. */
async function crashWithValue(value: Buffer): Promise<LogWorld> {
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

describe('telling a torn write from corruption when record values resemble batches', () => {
  it.each([
    ['a few fake headers', 'torn', fakeHeaders(10)],
    ['more fake headers than can be checked', 'damaged', fakeHeaders(3_000)],
    ['a batch of an earlier offset', 'torn', first],
  ])('classifies a torn batch containing %s as %s', async (_, verdict, value) => {
    const world = await crashWithValue(value);
    truncateFile(world.disk, file, payload);
    await world.start();
    expect(world.directory.recovered).toMatchObject([{ verdict, logEndOffset: 1 }]);
  });

  it('takes a torn batch containing a batch of a later offset for corruption, to be repaired', async () => {
    const world = await crashWithValue(batch({ baseOffset: 2 }));
    truncateFile(world.disk, file, payload);
    await world.start();
    const { damage, awaitsBatches } = world.log().integrity;
    expect([damage?.at, awaitsBatches]).toEqual([1, true]);
  });

  it.each([
    [10, { verdict: 'whole', logEndOffset: 3 }],
    [3_000, { verdict: 'damaged', logEndOffset: 1 }],
  ])(
    'does not take a corrupt length for a torn write despite %i fake headers',
    async (count, recovered) => {
      const world = await crashWithValue(fakeHeaders(count));
      flipBit(world.disk, file, 8 * (first.length + layout.batchLength + 1) + 4);
      await world.start();
      expect(world.directory.recovered).toMatchObject([recovered]);
      expect(world.log().integrity.damage).toMatchObject({ at: 1 });
    },
  );
});
