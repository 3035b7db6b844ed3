/** Files of the journal are written over: behind the newest block lies what producers have chosen. */
import { expect, test } from 'vitest';
import { blockAlignment, encodeBlock } from '../../../broker/storage/flush/journal-format.ts';
import { offset } from '../../../proto/model/offset.ts';
import { batchHeaderBytes, layout } from '../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const keys = [0, 1, 2, 3, 4, 5].map(keyOf);
const victim = keyOf(5);
/** Where the records of the first entry begin in a block of all these logs. */
const recordsAt = 24 + 40 * keys.length + batchHeaderBytes;

/** A block that adds a third batch to the victim's log. */
function imitation(sequence: number): Buffer {
  const forged = batch({ baseOffset: 2 });
  const place = { key: victim, segmentBase: offset(0), position: 2 * forged.length };
  const entry = { ...place, bytes: forged.length, buffers: [forged] };
  return Buffer.concat(encodeBlock([entry], sequence, Buffer.alloc(blockAlignment)));
}

/** The first round leaves it on the second page of the journal; that of the next process ends before it. */
async function crashedBefore(block: Buffer): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  const carrier = batch({ baseOffset: 0, payload: 2 * blockAlignment });
  block.copy(carrier, batchHeaderBytes + blockAlignment - recordsAt);
  carrier.writeUInt32BE(crc32c(carrier.subarray(layout.attributes)), layout.crc);
  await world.run(world.directory.create(keys));
  world.log(0).append([carrier]);
  await world.appendToEach(keys.slice(1), 0);
  await world.stop();
  await world.start();
  await world.appendToEach(keys, 1);
  const journal = Buffer.from(world.disk.file('/data/journal/0000.journal').content());
  expect(journal.indexOf(block)).toBe(blockAlignment);
  await world.crash();
  return world;
}

test.each([2, 3, 4, 5, 1_000, 2 ** 50, Number.MAX_SAFE_INTEGER])(
  'a record that imitates block %i writes into no other log, and makes none suspect',
  async (sequence) => {
    const world = await crashedBefore(imitation(sequence));
    expect(world.log(victim.partition).logEndOffset).toBe(2);
    expect(world.directory.damagedLogs()).toEqual([]);
  },
);
