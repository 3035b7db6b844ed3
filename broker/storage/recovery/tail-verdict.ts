/**
 * Decides whether the invalid bytes at the end of a log are a torn write or corruption
 * (rules torn-tail-or-corruption and recover-from-checkpoint).
 *
 * A torn write was never acknowledged and can simply be truncated. Invalid bytes followed by a
 * valid batch are corruption: they may have been acknowledged, so the replica becomes suspect.
 * Unflushed writes that reached the disk out of order look the same and are treated the same, which
 * costs a catch-up from another replica but loses no records.
 */

import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import type { EpochHistory } from '../core/epoch-history.ts';
import type { LogContext } from '../log-context.ts';
import type { LogMetadata, LogPosition } from '../log-metadata.ts';
import type { SegmentFile } from '../segment/segment-files.ts';
import { ignoreUnreadable, unreadableReason } from '../segment/segment-scan.ts';
import { findValidBatch } from '../segment/segment-survey.ts';

/** `whole`: nothing to truncate. `torn`: truncate. `damaged`: also keep a copy and report it. */
export type TailVerdict = 'whole' | 'torn' | 'damaged';

/** The result of scanning a log from `start` to the `end` of its valid batches. */
export interface TailScan {
  readonly start: LogPosition;
  readonly end: LogPosition;
  /** Set if a last batch was left out only because of its epoch. It is no sign of later records. */
  readonly uncutEnd?: LogPosition;
  readonly epochs: EpochHistory;
  readonly bytesScanned: number;
  /** The files that were scanned, fully or in part. */
  readonly scanned: readonly SegmentFile[];
  readonly reason: string | undefined;
}

/** What is known about a log before its files are scanned. */
export interface RecoveryInput {
  readonly metadata: LogMetadata | 'damaged';
  /** The position up to which the journal proves that data was stored, if any. */
  readonly storedTo: Omit<LogPosition, 'offset'> | undefined;
  /** If true, stored records may be missing without a trace. */
  readonly isJournalDamaged: boolean;
  /** The folder or the end of the files was missing before the journal was redone. */
  readonly hadMissingFiles: boolean;
}

export async function classifyLogEnd(
  context: LogContext,
  details: {
    readonly input: RecoveryInput;
    readonly tail: TailScan;
    readonly files: readonly SegmentFile[];
    readonly isKnownGood: boolean;
  },
): Promise<TailVerdict> {
  const { input, tail, files } = details;
  const end = tail.uncutEnd ?? tail.end;
  if (!details.isKnownGood || isShortOf(end, input.storedTo)) return 'damaged';
  // An interrupted write does not leave an unreadable sector.
  if (tail.reason === unreadableReason) return 'damaged';
  let hasLaterBatch = false;
  let fileBytes = end.position;
  for (const file of files) {
    if (file.baseOffset < end.segmentBase) continue;
    const isLast = file.baseOffset === end.segmentBase;
    if (isLast) fileBytes = file.bytes;
    else fileBytes += file.bytes;
    const from = isLast ? end.position : 0;
    if (hasLaterBatch) continue;
    hasLaterBatch = await mayContainValidBatch(context, file, { from, above: end.offset });
  }
  if (hasLaterBatch) return 'damaged';
  return fileBytes === end.position && end === tail.end ? 'whole' : 'torn';
}

/** Whether the valid batches end before the position that the journal had stored. */
function isShortOf(end: LogPosition, stored: RecoveryInput['storedTo']): boolean {
  if (stored === undefined || end.segmentBase > stored.segmentBase) return false;
  return end.segmentBase < stored.segmentBase || end.position < stored.position;
}

/**
 * Searches for a valid batch after invalid bytes.
 *
 * Returns true when in doubt, as with an unreadable sector or record values that resemble batches.
 * A false positive only costs time, but a false negative silently drops acknowledged records.
 */
export async function mayContainValidBatch(
  context: Pick<LogContext, 'handles'>,
  file: SegmentFile,
  search: { readonly from: number; readonly above: number },
): Promise<boolean> {
  if (file.bytes <= search.from) return false;
  const lease = await context.handles.lease(file.path, 'write');
  try {
    const { from, above } = search;
    const belongs = ({ baseOffset }: BatchHeader): boolean =>
      baseOffset >= above && baseOffset <= above + maxOffsetSpan;
    return (await findValidBatch(lease.handle, { from, to: file.bytes, belongs })) !== 'none';
  } catch (error) {
    ignoreUnreadable(error);
    return true;
  } finally {
    lease.release();
  }
}

/** No real batch lies this many offsets past the corruption. Filters out accidental matches. */
const maxOffsetSpan = 2 ** 31;
