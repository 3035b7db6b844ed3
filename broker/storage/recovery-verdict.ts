/** What the end of a log means that a scan has found: a write that the crash interrupted, or damage. */
import { mayHoldBatch } from './batch-search.ts';
import type { EpochHistory } from './core/epoch-history.ts';
import { judgeTail, type TailVerdict } from './core/tail-verdict.ts';
import type { LogContext } from './log-context.ts';
import type { LogMetadata, LogPosition } from './log-record.ts';
import type { SegmentFile } from './segment-files.ts';
import { ignoreUnreadable, unreadableReason } from './segment-scan.ts';

/** The end as the scan found it. */
export interface TailScan {
  /** Where the search began. */
  readonly start: LogPosition;
  readonly end: LogPosition;
  readonly epochs: EpochHistory;
  readonly bytesScanned: number;
  /** Files that were scanned to their end or to the bad bytes. */
  readonly scanned: readonly SegmentFile[];
  readonly reason: string | undefined;
}

/** What is known of a log before its files are looked at. */
export interface RecoveryInput {
  /** `damaged` if the record itself is unreadable. */
  readonly record: LogMetadata | 'damaged';
  /** How far the journal says that the log had been stored; undefined if it says nothing. */
  readonly storedTo: Omit<LogPosition, 'offset'> | undefined;
  /** The journal itself is damaged: something stored may be missing without a trace. */
  readonly isJournalDamaged: boolean;
  /** Its folder or the end of its files was gone: what is there now is what the journal had. */
  readonly hadMissingFiles: boolean;
}

/** Damage is what no interrupted write leaves behind. */
export async function classifyLogEnd(
  context: LogContext,
  facts: {
    readonly input: RecoveryInput;
    readonly found: TailScan;
    readonly files: readonly SegmentFile[];
    readonly isKnownGood: boolean;
  },
): Promise<TailVerdict> {
  const { input, found, files } = facts;
  if (!facts.isKnownGood || isShortOf(found.end, input.storedTo)) return 'damaged';
  // No write that a crash interrupted leaves a place that cannot be read.
  if (found.reason === unreadableReason) return 'damaged';
  let goodBatchBehind = false;
  let fileBytes = found.end.position;
  for (const file of files) {
    if (file.baseOffset < found.end.segmentBase) continue;
    const isLast = file.baseOffset === found.end.segmentBase;
    if (isLast) fileBytes = file.bytes;
    else fileBytes += file.bytes;
    const from = isLast ? found.end.position : 0;
    if (goodBatchBehind || !context.rules.tellsDamage) continue;
    goodBatchBehind = await mayContainValidBatch(context, file, { from, above: found.end.offset });
  }
  const isWhole = fileBytes === found.end.position;
  return judgeTail({ isWhole, goodBatchBehind });
}

/** True if bytes that the journal had made durable are not good. */
function isShortOf(end: LogPosition, stored: RecoveryInput['storedTo']): boolean {
  if (stored === undefined || end.segmentBase > stored.segmentBase) return false;
  return end.segmentBase < stored.segmentBase || end.position < stored.position;
}

/** True also where a place cannot be read. */
export async function mayContainValidBatch(
  context: Pick<LogContext, 'handles'>,
  file: SegmentFile,
  search: { readonly from: number; readonly above: number },
): Promise<boolean> {
  if (file.bytes <= search.from) return false;
  const lease = await context.handles.lease(file.path, 'write');
  try {
    const range = { from: search.from, to: file.bytes, offsetAbove: search.above };
    return await mayHoldBatch(lease.handle, range);
  } catch (error) {
    ignoreUnreadable(error);
    return true;
  } finally {
    lease.release();
  }
}
