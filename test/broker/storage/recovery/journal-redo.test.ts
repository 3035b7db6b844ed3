import { describe, expect, it } from 'vitest';
import { blockAlignment, encodeBlock } from '../../../../broker/storage/flush/journal-format.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import { RedoWriter, redoJournal } from '../../../../broker/storage/recovery/journal-redo.ts';
import { HandlePool } from '../../../../broker/storage/segment/handle-pool.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { batchHeaderBytes, layout } from '../../../../proto/records/batch-layout.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { findNode } from '../../../../tools/testing/virtual/directory-tree.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { flipBit } from '../../../support/runtime/disk-damage.ts';
import {
  allOf,
  failWith,
  hang,
  onOperation,
  onPath,
} from '../../../support/runtime/disk-faults.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

const journalPath = '/data/journal';

const sixLogs = [0, 1, 2, 3, 4, 5].map(keyOf);
const victim = keyOf(5);
/** Where the records of the first entry begin in a block of all these logs. */
const recordsAt = 24 + 40 * sixLogs.length + batchHeaderBytes;

/** A block of one entry, as the journal writes it. */
function block(sequence: number): Buffer {
  const bytes = batch({ baseOffset: sequence, payload: 500 });
  const entry = { key: keyOf(0), segmentBase: offset(0), position: 0, bytes: bytes.length };
  return Buffer.concat(encodeBlock([{ ...entry, buffers: [bytes] }], sequence, Buffer.alloc(8192)));
}

/** Redoes a journal with these file contents, and also counts the reads and measures the largest. */
async function redo(...contents: readonly Buffer[]) {
  const world = new LogWorld();
  const fs = world.disk.mount(world.time.clockFor('node'));
  await world.run(fs.makeDirectory(journalPath));
  for (const [at, content] of contents.entries()) {
    const file = await world.run(fs.open(`${journalPath}/000${at}.journal`, 'create'));
    await world.run(file.write([content], 0));
  }
  let [reads, largestRead] = [0, 0];
  world.disk.faults.add(
    ({ kind, bytes }) => {
      if (kind === 'read') reads++;
      if (kind === 'read' && bytes > largestRead) largestRead = bytes;
      return false;
    },
    { kind: 'skip' },
  );
  const handles = new HandlePool(fs, 4);
  const target = {
    fs,
    handles,
    journalPath,
    logsPath: '/data/logs',
    floor: 1,
    fileCount: 0,
  };
  const result = await world.run(redoJournal({ ...target, active: new Map() }));
  return { result, reads, largestRead };
}

function corruptBlock(sequence: number): Buffer {
  return Buffer.from(block(sequence)).fill(0xee, 60, 200);
}

/** A block that adds a third batch to the victim's log. */
function forgeBlock(sequence: number): Buffer {
  const forged = batch({ baseOffset: 2 });
  const target = { key: victim, segmentBase: offset(0), position: 2 * forged.length };
  const entry = { ...target, bytes: forged.length, buffers: [forged] };
  return Buffer.concat(encodeBlock([entry], sequence, Buffer.alloc(blockAlignment)));
}

/**
 * Hides the block in a record that lands on the journal's second page. The next process overwrites
 * only the first page, so the forgery directly follows the newest real block.
 */
async function crashWithForgedBlock(forgedBlock: Buffer): Promise<LogWorld> {
  const world = new LogWorld();
  await world.start();
  const carrier = batch({ baseOffset: 0, payload: 2 * blockAlignment });
  forgedBlock.copy(carrier, batchHeaderBytes + blockAlignment - recordsAt);
  carrier.writeUInt32BE(crc32c(carrier.subarray(layout.attributes)), layout.crc);
  await world.run(world.directory.create(sixLogs));
  world.log(0).append([carrier]);
  await world.appendToEach(sixLogs.slice(1), 0);
  await world.stop();
  await world.start();
  await world.appendToEach(sixLogs, 1);
  const journal = Buffer.from(world.disk.file('/data/journal/0000.journal').content());
  expect(journal.indexOf(forgedBlock)).toBe(blockAlignment);
  await world.crash();
  return world;
}

describe('write-ahead journal replay', () => {
  it('does not reuse the sequence number that a partly written last block may have had', async () => {
    const { result } = await redo(Buffer.concat([block(1), block(2)]));
    expect(result).toMatchObject({ nextSequence: 4, isDamaged: false });
  });

  it('reads many small blocks at once', async () => {
    const blocks = Array.from({ length: 200 }, (_, at) => block(at + 1));
    const { result, reads } = await redo(Buffer.concat(blocks));
    expect(result).toMatchObject({ nextSequence: 202, isDamaged: false });
    expect(reads).toBeLessThan(20);
  });

  it('does not allocate the length claimed by a corrupt block header', async () => {
    const first = block(1);
    const forged = block(2);
    forged.writeUInt32BE(0xf000_0000, 16);
    const late = block(4);
    late.writeUInt32BE(0xf000_0000, 16);
    const { result, largestRead } = await redo(Buffer.concat([first, forged, late]));
    expect(result).toMatchObject({ nextSequence: 3, isDamaged: false });
    expect(largestRead).toBeLessThanOrEqual(1024 * 1024);
  });

  it('reports a corrupt first block as damage only if a valid block follows it', async () => {
    expect((await redo(corruptBlock(1))).result.isDamaged).toBe(false);
    expect((await redo(Buffer.concat([corruptBlock(1), block(2)]))).result.isDamaged).toBe(true);
    const first = Buffer.concat([block(1), block(2)]);
    expect((await redo(first, corruptBlock(3))).result.isDamaged).toBe(false);
    expect((await redo(first, Buffer.concat([corruptBlock(3), block(4)]))).result.isDamaged).toBe(
      true,
    );
  });

  it('ignores a block whose sequence number is too far ahead to fit in the journal', async () => {
    const before = [block(1), corruptBlock(2)];
    expect((await redo(Buffer.concat([...before, block(65_537)]))).result.isDamaged).toBe(true);
    expect((await redo(Buffer.concat([...before, block(65_538)]))).result.isDamaged).toBe(false);
  });

  it('continues above every sequence number the journal could hold after finding corruption', async () => {
    const { result } = await redo(Buffer.concat([block(1), corruptBlock(2), block(90)]));
    expect(result.isDamaged).toBe(true);
    expect(result.nextSequence).toBeGreaterThan(91);
  });

  it('writes entries out incrementally instead of buffering the whole journal', async () => {
    const disk = new MemoryDisk();
    const fs = disk.mount();
    const writes = new RedoWriter(fs, new HandlePool(fs, 4));
    const written = () => Buffer.from(disk.file(`/log/${'0'.repeat(20)}.log`).content()).toString();
    for (const [position, text] of ['a', 'b', 'c'].entries()) {
      const target = { key: keyOf(0), segmentBase: offset(0), position };
      writes.add('/log', { ...target, bytes: 1, buffers: [Buffer.from(text)] });
      await writes.endBlock(10_000_000);
    }
    expect(written()).toBe('ab');
    await writes.write();
    expect(written()).toBe('abc');
  });
});

describe('journal replay at startup', () => {
  it('keeps later appends to a log that was created while a torn block was being written', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
    await world.start();
    const ends = new Map<number, number>();
    const appendTo = async (count: number): Promise<void> => {
      for (let partition = 0; partition < count; partition++) {
        const log = world.log(partition);
        log.append([batch({ baseOffset: log.logEndOffset, payload: 200 })]);
      }
      await world.settle(100);
      for (let partition = 0; partition < count; partition++) {
        ends.set(partition, world.log(partition).storedEnd);
      }
    };
    for (let partition = 0; partition < 6; partition++) await world.create(partition);
    await appendTo(6);
    expect(world.usesJournal).toBe(true);
    const journal = allOf(onOperation('sync'), onPath(/\.journal$/));
    const rule = world.disk.faults.add(journal, hang);
    await appendTo(6);
    await world.create(6);
    world.powerLoss(new SeededRandom(1), 'drop');
    rule.remove();

    await world.start();
    await appendTo(7);
    expect(ends.get(6)).toBe(1);
    world.powerLoss(new SeededRandom(2), 'drop');
    await world.start();
    for (const [partition, end] of ends) expect(world.log(partition).logEndOffset).toBe(end);
  });

  it('repairs corrupt segment bytes that the journal still holds', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
    await world.start();
    const logs: PartitionLog[] = [];
    for (let partition = 0; partition < 6; partition++) logs.push(await world.create(partition));
    for (let round = 0; round < 4; round++) {
      for (const log of logs) log.append([batch({ baseOffset: round, payload: 60_000 })]);
      await world.settle();
    }
    const path = `/data/logs/${keyOf(0).topicId}-0/${'0'.repeat(20)}.log`;
    const original = Buffer.from(world.disk.file(path).content());
    world.kill();
    flipBit(world.disk, path, 8 * 900);
    await world.start();
    expect(world.log().logEndOffset).toBe(4);
    // The redo may also have appended batches that were still awaiting write-behind.
    const content = Buffer.from(world.disk.file(path).content());
    expect(content.subarray(0, original.length).equals(original)).toBe(true);
  });

  it.each(['journal', 'journal/0000.journal'])(
    'marks active logs as damaged, only once, when /data/%s is missing',
    async (gone) => {
      const world = new LogWorld();
      await world.start();
      const keys = Array.from({ length: 24 }, (_, partition) => keyOf(partition));
      const logs = await world.run(world.directory.create(keys));
      for (const at of [0, 1]) await world.appendToEach(keys, at);
      expect(world.usesJournal).toBe(true);
      expect(world.log().storedEnd).toBe(2);
      world.powerLoss(new SeededRandom(1), 'drop');
      const [name = '', folder = ''] = gone.split('/').reverse();
      const parent = findNode(world.disk.tree.root, folder === '' ? '/data' : `/data/${folder}`);
      if (parent?.kind === 'directory') parent.entries.delete(name);
      await world.start();
      expect(world.directory.damagedLogs()).toEqual(keys);
      for (const { key } of logs) await world.run(world.log(key.partition).integrity.clearDamage());
      await world.crash();
      expect(world.directory.damagedLogs()).toEqual([]);
    },
  );

  it('reports no damage when the journal was deleted after a clean shutdown', async () => {
    const world = new LogWorld();
    world.limits = { journalFileBytes: 16 * 4096, maxJournalFiles: 3 };
    await world.start();
    const keys = Array.from({ length: 24 }, (_, partition) => keyOf(partition));
    await world.run(world.directory.create(keys));
    for (let at = 0; at < 60; at++) await world.appendToEach(keys, at);
    const ring = findNode(world.disk.tree.root, '/data/journal');
    expect(ring?.kind === 'directory' && ring.entries.size).toBeGreaterThan(1);
    await world.stop();
    const fs = world.disk.mount(world.time.clockFor('test'));
    await world.run(fs.removeTree('/data/journal'));
    await world.run(fs.syncDirectory('/data'));
    await world.start();
    await world.appendToEach(keys, 60);
    world.powerLoss(new SeededRandom(1), 'drop');
    await world.start();
    expect(world.directory.damagedLogs()).toEqual([]);
  });

  it('marks active logs as damaged, only once, when the journal is unreadable', async () => {
    const world = new LogWorld();
    world.limits = { reserveBytes: 0, checkpointMs: 1_000_000 };
    await world.start();
    const partitions = [0, 1, 2, 3, 4, 5];
    for (const partition of partitions) await world.create(partition);
    for (const partition of partitions) world.log(partition).append([batch({ baseOffset: 0 })]);
    await world.settle(100);
    expect(world.usesJournal).toBe(true);
    world.powerLoss(new SeededRandom(1), 'drop');
    const unreadable = allOf(onOperation('read'), onPath(/0000\.journal$/));
    world.disk.faults.add(unreadable, failWith('EIO'));
    await world.start();
    for (const partition of partitions) {
      const log = world.log(partition);
      expect(log.integrity.damage).toBeDefined();
      await world.run(log.integrity.clearDamage());
    }
    world.log().append([batch({ baseOffset: world.log().logEndOffset })]);
    await world.settle(100);
    world.powerLoss(new SeededRandom(2), 'drop');
    await world.start();
    expect(world.log().integrity.damage).toBeUndefined();
  });

  it.each([2, 3, 4, 5, 1_000, 2 ** 50, Number.MAX_SAFE_INTEGER])(
    'ignores a record value that is forged to look like block %i',
    async (sequence) => {
      const world = await crashWithForgedBlock(forgeBlock(sequence));
      expect(world.log(victim.partition).logEndOffset).toBe(2);
      expect(world.directory.damagedLogs()).toEqual([]);
    },
  );
});
