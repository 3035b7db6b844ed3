/**
 * Where the next pass begins. A batch that could not be read or written anew may hold records that are
 * replaced, or replace others, so the compaction mark does not move while the log has one: marks of deleted
 * keys go only below it. How far passes have come beyond is kept in memory; the next process, which may have
 * the codec, begins at the mark again.
 */
import type { LogLifecycle } from '../log-lifecycle.ts';
import { LogChanges } from '../log-store.ts';
import type { CleanerCheckpoint, CompactionProgress } from './compaction-mark.ts';

/** What of a log says how far it is. */
export type CompactedLog = Pick<LogLifecycle, 'state' | 'key' | 'context'>;

const untouched: CleanerCheckpoint = { cleanedTo: 0, cleanBytes: 0, nextHorizonMs: -1 };

/** That of the mark, unless a batch is in its way that was neither deleted nor perhaps cut since. */
export function progressOf(life: CompactedLog): CompactionProgress {
  const { compactedBeyond: beyond, logStartOffset } = life.state;
  if (beyond !== undefined && beyond.stuckAt >= logStartOffset) return beyond;
  return { ...(life.context.store.cleanerCheckpoint(life.key) ?? untouched), stuckAt: -1 };
}

/** A pass that began at `before` has ended. Only inside an operation of the log. */
export async function recordProgress(
  life: LogLifecycle,
  before: CompactionProgress,
  after: CompactionProgress,
): Promise<void> {
  if (before.stuckAt < 0 && after.stuckAt < life.state.logStartOffset) {
    // What a pass found done may be the exchange of a process that died before it flushed that.
    await life.context.fs.syncDirectory(life.folder);
    await life.saveRecord(new LogChanges().cleanerCheckpoint(life.key, after));
    return;
  }
  const stuckAt = Math.max(before.stuckAt, after.stuckAt);
  life.state.compactedBeyond = { ...untouched, cleanedTo: after.cleanedTo, stuckAt };
}
