/**
 * Opens the files of a log that was at rest. What an earlier process left behind is finished or removed
 * first, so that the files are what the record says.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { finishSwaps } from './cleaner/segment-swap.ts';
import type { LogContext } from './log-context.ts';
import { type LogFolder, trimFiles } from './log-files.ts';
import { type LogKey, logName } from './log-key.ts';
import type { LogState } from './log-state.ts';
import { LogChanges, removableTo } from './log-store.ts';
import { type SegmentContext, SegmentSet } from './segment-set.ts';

/**
 * Logs that are opened at one time. One message may wake thousands: all at once they would fill the threads for
 * files for seconds, and behind them wait the commits of the quorum, and so the lease of the node.
 */
export const maxConcurrentLoads = 32;

/** What the directory gives each log. */
export interface LogIdentity {
  readonly key: LogKey;
  readonly folder: string;
}

/** One log, with what its files and segments need of the directory. */
export function placeIn(
  context: LogContext,
  { key, folder }: LogIdentity,
): SegmentContext & LogFolder {
  const { fs, handles, indexes, indexScans, space } = context;
  return { fs, handles, indexes, indexScans, space, key, folder };
}

/** The segments up to the recovery point; never beside another loading, nor while the log is written. */
export async function loadSegments(
  context: LogContext,
  { key, folder }: LogIdentity,
  log: { readonly state: LogState; readonly isTidy: boolean },
): Promise<SegmentSet> {
  const { store } = context;
  const place = placeIn(context, { key, folder });
  const { logStartOffset, highWatermark, recoveryPoint } = log.state;
  // An exchange of this process is over before the log is loaded again; a pass may be writing.
  const listed = log.isTidy || recoveryPoint.offset === 0 ? undefined : await finishSwaps(place);
  // Bytes behind the record were written by a process that died before it told anybody.
  const removeTo = removableTo(store, { key, logStartOffset, highWatermark });
  const files = await trimFiles(place, { removeTo, end: recoveryPoint }, listed);
  try {
    return await SegmentSet.load(place, files, recoveryPoint);
  } catch (error) {
    // The files do not hold what the record says. The next start looks at them, which it would not at rest.
    if (HighwaterError.from(error).code === 'DAMAGED_LOG')
      await store.commit(new LogChanges().markActive(key));
    throw error;
  }
}

/** The log is not there any more. */
export function wasRemoved({ key }: LogIdentity): HighwaterError {
  return new HighwaterError('UNKNOWN_PARTITION', `The log ${logName(key)} was removed from here.`);
}
