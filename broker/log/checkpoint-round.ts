/**
 * One checkpoint of all busy logs. What lies above a recovery point costs time after a crash, and
 * flushing it costs the disk in any case; so a log is flushed for its record's sake only once it has
 * its share of what a recovery may read, and the share is small while many logs are busy.
 */
import { FewAtOnce } from '../../proto/ports/few-at-once.ts';
import { bytesAbove, type CheckpointWish, checkpointLog } from './log-checkpoint.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import { sideBySide } from './side-by-side.ts';

/** Bytes that a recovery may have to read over all logs: about a second's worth. */
const recoveryBytesMax = 512 * 1024 * 1024;

/** The share of one log is no greater. */
const recoveryBytesPerLogMax = 64 * 1024 * 1024;

/** Logs at a time, so that their records share commits. */
const checkpointsAtOnce = 16;

/** The same where nothing is left to flush: one commit is all that the disk does for them. */
const recordsAtOnce = 64;

/** Flushes at a time: no acknowledgement waits for these, and reads and writes need threads too. */
const flushesAtOnce = 2;

/** Brings the records of these logs up to their files; what is quiet becomes idle and leaves the set. */
export async function checkpointAll(busy: Set<LogLifecycle>): Promise<void> {
  const share = Math.min(recoveryBytesPerLogMax, recoveryBytesMax / busy.size);
  const turns = new FewAtOnce(flushesAtOnce);
  const checkpoint = async (life: LogLifecycle): Promise<void> => {
    const wish = wishOf(life, share);
    await life.operation(() => checkpointLog(life, wish, turns));
    if (wish === 'idle' && !life.isMarked && !life.hasChanged) busy.delete(life);
  };
  const large: LogLifecycle[] = [];
  const others: LogLifecycle[] = [];
  for (const life of busy) (unflushedBytes(life) >= share ? large : others).push(life);
  await sideBySide(large, checkpointsAtOnce, checkpoint);
  for (let at = 0; at < others.length; at += recordsAtOnce) {
    const some = others.slice(at, at + recordsAtOnce);
    // Flushed by their checkpoints they would end one by one, each with a commit of its own.
    await sideBySide(some, flushesAtOnce, flushIfQuiet);
    await Promise.all(some.map(checkpoint));
  }
}

/** The last checkpoint of each log, when its node stops. */
export function closeAll(logs: readonly LogLifecycle[]): Promise<void> {
  return sideBySide(logs, checkpointsAtOnce, (life) => life.close());
}

function isQuiet({ hasChanged, writer, state, loadedSegments }: LogLifecycle): boolean {
  // Let go now it would lose that index, and each read of it would wait for the whole segment again.
  if (loadedSegments?.isIndexing === true) return false;
  return !hasChanged && writer.stored === state.logEndOffset;
}

function wishOf(life: LogLifecycle, share: number): CheckpointWish {
  if (!isQuiet(life)) return { unflushedBytesMax: share };
  // Bytes that only the journal has would stay in memory for ever unless they are written.
  return life.writer.unstoredBytes === 0 ? 'idle' : { unflushedBytesMax: 0 };
}

function flushIfQuiet(life: LogLifecycle): Promise<void> {
  const { writer, state, context } = life;
  return life.operation(async () => {
    if (!life.isMarked || !isQuiet(life) || context.fatal() !== undefined) return;
    await writer.reached(state.logEndOffset, 'tried');
    await writer.flushInPlace();
  });
}

function unflushedBytes({ loadedSegments, state }: LogLifecycle): number {
  return loadedSegments === undefined ? 0 : bytesAbove(loadedSegments, state.recoveryPoint);
}
