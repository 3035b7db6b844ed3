/** Bytes that went bad where somebody looks something up or reads. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { failWith } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const path = `/data/logs/${keyOf(0).topicId}-0/00000000000000000002.log`;

/** Ten batches, two to a segment, each a millisecond after the other. */
async function tenBatches(): Promise<LogWorld> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1500, retentionMs: -1 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  const log = await world.create();
  for (let at = 0; at < 10; at++) {
    log.append([batch({ baseOffset: at, payload: 600, timestamp: 100 + at })]);
    await world.settle();
  }
  log.setHighWatermark(offset(10));
  await world.run(log.flush());
  return world;
}

test('a time that lies behind bad bytes is not looked for behind them', async () => {
  const world = await tenBatches();
  // In the head of the fourth batch.
  flipBit(world.disk, path, 8 * (world.disk.file(path).size / 2 + 7));
  expect(await world.run(world.log().findTimestamp(102))).toMatchObject({ baseOffset: 2 });
  const lookup = world.run(world.log().findTimestamp(103));
  await expect(lookup).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
});

test('what the disk cannot read is damage, and what lies before it is read', async () => {
  const world = await tenBatches();
  const bad = world.disk.file(path).size - 1;
  world.disk.faults.add(
    ({ kind, path: file, bytes, position = 0 }) =>
      kind === 'read' && file === path && position <= bad && position + bytes > bad,
    failWith('EIO'),
  );
  const read = async (from: number) =>
    world.log().read({ from: offset(from), maxBytes: 1e6, upTo: offset(10) });
  expect(await world.run(read(2))).toMatchObject({ endOffset: 3 });
  await expect(world.run(read(3))).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
});
