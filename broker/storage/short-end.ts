/**
 * A log whose last segment is missing, or shorter than its record says, cannot be opened: its end is not there.
 * What is left of it can, and that is enough for a cut that takes the end away. The same is done for a log
 * that was open when one of its files went.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { placeIn } from './load-segments.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import type { LogPosition } from './log-record.ts';
import { listSegmentFiles, type SegmentFile } from './segment-files.ts';
import { scanFile } from './segment-scan.ts';
import { SegmentSet } from './segment-set.ts';

/** The files end below a place up to which they were flushed. */
export function endsShort(files: readonly SegmentFile[], point: LogPosition): boolean {
  const last = files.at(-1);
  if (last === undefined || last.baseOffset < point.segmentBase) return point.position > 0;
  return last.baseOffset === point.segmentBase && last.bytes < point.position;
}

/**
 * The segments of a log of which nothing from `to` on is wanted, or nothing at all. Only in the writer's exclusive
 * work. The log does not use what is left of a short one until the cut is made: its record still names the old end.
 */
export async function segmentsToCut(life: LogLifecycle, to: Offset | 'all'): Promise<SegmentSet> {
  const { context, state } = life;
  const loaded = await life.segments().catch(unlessDamaged);
  // One that was open when its file went goes on, until the search for damage finds that.
  if (loaded !== undefined && state.damage === undefined) return loaded;
  const files = await listSegmentFiles(context.fs, life.folder);
  // Any file that is gone may still be open: what is written at its place must not go into it.
  await context.handles.invalidateFolders(new Set([life.folder]));
  if (!endsShort(files, state.recoveryPoint) && !hasLostFile(loaded, files)) return life.segments();
  const end = await goodEnd(life, files.at(-1));
  // Only a log that is known to be damaged may come out shorter than was asked for.
  if (to !== 'all' && to > end.offset && state.damage === undefined) return life.segments();
  await context.indexes.remove(life.key, end.segmentBase);
  return SegmentSet.load(placeIn(context, life), files, end);
}

/** For what the loading of segments fails with. */
export function unlessDamaged(error: unknown): undefined {
  if (HighwaterError.from(error).code !== 'DAMAGED_LOG') throw error;
}

/** It went after the log was opened, which would look for it. */
function hasLostFile(loaded: SegmentSet | undefined, files: readonly SegmentFile[]): boolean {
  const bases = new Set(files.map(({ baseOffset }) => baseOffset));
  return (
    loaded?.all().some(({ baseOffset, bytes }) => bytes > 0 && !bases.has(baseOffset)) ?? false
  );
}

async function goodEnd(life: LogLifecycle, last: SegmentFile | undefined): Promise<LogPosition> {
  const segmentBase = last?.baseOffset ?? life.state.logStartOffset;
  if (last === undefined) return { offset: segmentBase, segmentBase, position: 0 };
  const whole = { from: 0, to: last.bytes, nextOffset: segmentBase, epoch: -1 };
  const range = { ...whole, checkCrc: true, stopAtUnreadable: true };
  const end = await scanFile(life.context.handles, last.path, range, () => 'continue');
  return { offset: offset(end.nextOffset ?? segmentBase), segmentBase, position: end.position };
}
