/**
 * One checkpoint of all busy logs. What lies above a recovery point costs time after a crash, and
 * flushing it costs the disk in any case; so a log is flushed for its record's sake only once it has
 * its share of what a recovery may read, and the share is small while many logs are busy.
 */
import { FewAtOnce } from '../../proto/model/few-at-once.ts';
import { bytesAbove, checkpointLog } from './log-checkpoint.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import { sideBySide } from './side-by-side.ts';

/** Bytes that a recovery may have to read over all logs: about a second's worth. */
const recoveryBytesMax = 512 * 1024 * 1024;

/** The share of one log is no greater. */
const recoveryBytesPerLogMax = 64 * 1024 * 1024;

/** Logs at a time, so that their records share commits. */
const checkpointsAtOnce = 16;

/** The same where there is nothing to flush: for all of them one commit is all that the disk does. */
const recordsAtOnce = 256;

/** Flushes among them: no acknowledgement waits for these, and reads and writes need threads too. */
const flushesAtOnce = 2;

/** Brings the records of these logs up to their files; what is quiet becomes idle and leaves the set. */
export async function checkpointAll(busy: Set<LogLifecycle>): Promise<void> {
  const share = Math.min(recoveryBytesPerLogMax, recoveryBytesMax / busy.size);
  const turns = new FewAtOnce(flushesAtOnce);
  const checkpoint = async (life: LogLifecycle): Promise<void> => {
    const { stored, unstoredBytes } = life.writer;
    const isAtRest = !life.hasChanged && stored === life.state.logEndOffset;
    const isQuiet = isAtRest && unstoredBytes === 0;
    // At rest with bytes that only the journal has: unwritten they would stay in memory for ever.
    const wish = isQuiet ? 'idle' : { unflushedBytesMax: isAtRest ? 0 : share };
    await life.operation(() => checkpointLog(life, wish, turns));
    if (isQuiet && !life.isMarked && !life.hasChanged) busy.delete(life);
  };
  const onlyRecorded: LogLifecycle[] = [];
  const others: LogLifecycle[] = [];
  for (const life of busy) (isBelowShare(life, share) ? onlyRecorded : others).push(life);
  await sideBySide(onlyRecorded, recordsAtOnce, checkpoint);
  await sideBySide(others, checkpointsAtOnce, checkpoint);
}

function isBelowShare({ hasChanged, loadedSegments, state }: LogLifecycle, share: number): boolean {
  return (
    hasChanged &&
    (loadedSegments === undefined || bytesAbove(loadedSegments, state.recoveryPoint) < share)
  );
}
