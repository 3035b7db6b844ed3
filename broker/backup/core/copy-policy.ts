/** Decides whether the copy of a compacted partition can be continued. */

import type { LogCopy } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import { epochsSpanQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';

/** The leader's log, and the settings that apply to it. */
export interface CopiedLog {
  readonly leaderEpoch: number;
  readonly uncleanEpoch: number;
  readonly startOffset: number;
  readonly stableEnd: number;
  readonly bytes: number;
  /** No tombstone from this offset on has been removed since the copy was last extended. */
  readonly cleanedTo: number;
  readonly deleteRetentionMs: number;
  readonly backupRetentionMs: number;
}

/**
 * - `append`: the log's new records can be added to the copy.
 * - `renew`: they can, but a fresh copy should follow.
 * - `replace`: only a fresh copy is correct.
 */
export type CopyVerdict = 'append' | 'renew' | 'replace';

/** Keeps the index small, which is rewritten with every part. */
const maxParts = 1_000;
const largePartBytes = 4 * 1024 * 1024;

/** `currentAtMs` is the last time at which the copy is known to have reached the log's end. */
export function judgeCopy(
  copy: LogCopy,
  log: CopiedLog,
  { nowMs, currentAtMs }: { readonly nowMs: number; readonly currentAtMs: number },
): CopyVerdict {
  const isSameHistory =
    copy.uncleanEpoch === log.uncleanEpoch &&
    !epochsSpanQuorumRecovery(copy.leaderEpoch, log.leaderEpoch) &&
    copy.endOffset <= log.stableEnd;
  if (!isSameHistory) return 'replace';
  const hasNewRecords = copy.endOffset < log.stableEnd;
  // If a tombstone came and went meanwhile, the copy would bring the deleted key back.
  const mayLackTombstone = hasNewRecords && log.cleanedTo > copy.endOffset;
  if (mayLackTombstone && nowMs - currentAtMs >= log.deleteRetentionMs / 2) return 'replace';
  const isUnchanged =
    !hasNewRecords && copy.logBytes === log.bytes && copy.startOffset === log.startOffset;
  if (isUnchanged) return 'append';
  // Records that were erased from the log leave the bucket only with the whole copy.
  if (nowMs - copy.beganAtMs >= log.backupRetentionMs) return 'renew';
  const bytes = copy.parts.reduce((sum, part) => sum + part.bytes, 0);
  const smallParts = copy.parts.filter((part) => part.bytes < largePartBytes).length;
  return bytes > 2 * log.bytes + largePartBytes || smallParts >= maxParts ? 'renew' : 'append';
}
