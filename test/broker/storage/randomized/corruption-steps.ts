/** The corruption steps of the randomized test. */
import { logName } from '../../../../broker/storage/log-key.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { writeInt64 } from '../../../../proto/records/int64.ts';
import { findNode } from '../../../../tools/testing/virtual/directory-tree.ts';
import { keyOf, type LogWorld } from '../log-world.ts';
import type { LogRun } from './generators.ts';
import { check, type ModelBatch } from './log-model.ts';

interface BatchLocation {
  readonly path: string;
  readonly position: number;
  readonly bytes: Buffer;
}

/** A batch that was corrupted while the node was down. */
export interface StoredDamage {
  readonly partition: number;
  /** Checks that recovery reported any loss, or undoes the corruption if the batch survived. */
  checkStart(): Promise<void>;
}

/** Corrupts a stored batch other than the last. Returns undefined if there is no candidate. */
export function damageStored(run: LogRun): StoredDamage | undefined {
  const { world, random } = run;
  const partition = random.below(run.logs);
  const model = run.model(partition);
  if (model.isCompacted || model.truncatingTo !== undefined) return undefined;
  const stored = model.batches.filter((batch) => batch.endOffset <= model.stored);
  const index = random.below(Math.max(1, stored.length - 1));
  const [corrupted, next] = stored.slice(index, index + 2);
  if (corrupted === undefined || next === undefined || corrupted.baseOffset < model.logStart) {
    return undefined;
  }
  const location = locateBatch(world, partition, corrupted);
  if (location === undefined || locateBatch(world, partition, next) === undefined) return undefined;
  overwrite(world, location, flipLastBit(location.bytes));
  return {
    partition,
    checkStart: async () => {
      const log = world.log(partition);
      if (log.logEndOffset > corrupted.baseOffset) {
        undo(world, location);
        return;
      }
      check(
        log.integrity.damage !== undefined,
        () =>
          `rule torn-tail-or-corruption: lost records are reported: the log ends at ${log.logEndOffset}`,
      );
      run.count('damage reported');
    },
  };
}

/** Temporarily corrupts a batch's content or offset, and checks that no read returns it. */
export async function readDamaged(run: LogRun, partition: number): Promise<void> {
  const { world, random } = run;
  const model = run.model(partition);
  const log = world.log(partition);
  const readable = model.batches.filter(
    (batch) => batch.baseOffset >= model.logStart && batch.endOffset <= log.storedEnd,
  );
  const wanted = readable[random.below(Math.max(1, readable.length))];
  const location = wanted === undefined ? undefined : locateBatch(world, partition, wanted);
  if (wanted === undefined || location === undefined) return;
  // Replacing the file's content would make its unflushed bytes durable.
  if (world.disk.file(location.path).unsyncedBytes > 0) return;
  const isMisplaced = random.below(2) === 0;
  overwrite(
    world,
    location,
    isMisplaced ? shiftOffset(location.bytes, wanted) : flipLastBit(location.bytes),
  );
  const request = { from: offset(wanted.baseOffset), maxBytes: 1, upTo: log.storedEnd };
  try {
    const read = await world.run(Promise.resolve(log.read(request)));
    const isSame = Buffer.concat(read.buffers).equals(wanted.bytes);
    const rule = isMisplaced ? 'rule detect-misplaced-batches' : 'rule verify-every-batch';
    check(isSame, () => `${rule}: the corrupt batch at ${wanted.baseOffset} is not served`);
  } catch (error) {
    if (!(error instanceof HighwaterError) || error.code !== 'CORRUPT_LOG') throw error;
    run.count(isMisplaced ? 'misplaced batch found' : 'bad batch found');
  }
  overwrite(world, location, location.bytes);
}

function flipLastBit(bytes: Buffer): Buffer {
  const corrupted = Buffer.from(bytes);
  corrupted.writeUInt8(corrupted.readUInt8(corrupted.length - 1) ^ 1, corrupted.length - 1);
  return corrupted;
}

/** Raises the base offset, which the checksum does not cover. */
function shiftOffset(bytes: Buffer, { baseOffset, endOffset }: ModelBatch): Buffer {
  const moved = Buffer.from(bytes);
  writeInt64(moved, baseOffset + (endOffset - baseOffset), 0);
  return moved;
}

/** Finds the batch's original bytes in the segment files. */
function locateBatch(
  world: LogWorld,
  partition: number,
  { bytes }: ModelBatch,
): BatchLocation | undefined {
  const folder = `/data/logs/${logName(keyOf(partition))}`;
  const node = findNode(world.disk.tree.root, folder);
  if (node?.kind !== 'directory') return undefined;
  for (const name of node.entries.keys()) {
    const path = `${folder}/${name}`;
    const position = name.endsWith('.log') ? world.disk.file(path).content().indexOf(bytes) : -1;
    if (position >= 0) return { path, position, bytes };
  }
  return undefined;
}

function overwrite(world: LogWorld, { path, position }: BatchLocation, bytes: Buffer): void {
  const content = world.disk.file(path).content();
  content.set(bytes, position);
  world.disk.replaceContent(path, content);
}

/** Restores the batch, unless a redo or truncation has already replaced it. */
function undo(world: LogWorld, location: BatchLocation): void {
  if (findNode(world.disk.tree.root, location.path)?.kind !== 'file') return;
  const content = world.disk.file(location.path).content();
  const end = location.position + location.bytes.length;
  if (content.subarray(location.position, end).equals(flipLastBit(location.bytes))) {
    overwrite(world, location, location.bytes);
  }
}
