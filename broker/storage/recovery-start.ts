/** Where recovery begins to check a log: at its recovery point, or where that is lost at its oldest file. */
import type { EpochHistory } from './core/epoch-history.ts';
import type { LogMetadata } from './log-record.ts';
import type { SegmentFile } from './segment-files.ts';

/** True if the record speaks of bytes that lie in a file. */
export function hasBytes({
  recoveryPoint,
  logStartOffset,
}: Pick<LogMetadata, 'recoveryPoint' | 'logStartOffset'>): boolean {
  return recoveryPoint.position > 0 || recoveryPoint.offset > logStartOffset;
}

/** True if the files reach the recovery point, so that a scan may begin there. */
export function reaches(files: readonly SegmentFile[], record: LogMetadata): boolean {
  if (files.length === 0) return !hasBytes(record);
  const { recoveryPoint: point } = record;
  const file = files.find(({ baseOffset }) => baseOffset === point.segmentBase);
  if (file === undefined) return point.position === 0;
  return file.bytes >= point.position;
}

/**
 * The record with the recovery point moved to the oldest file: everything is checked again. The start
 * stays where it is: where the oldest files are missing nothing of the rest is used, since a log that
 * quietly began later would have its followers delete as much.
 */
export function fromOldest(known: LogMetadata, files: readonly SegmentFile[]): LogMetadata {
  const oldest = files[0]?.baseOffset ?? known.logStartOffset;
  const base = oldest < known.logStartOffset ? oldest : known.logStartOffset;
  return {
    ...known,
    recoveryPoint: { offset: base, segmentBase: base, position: 0 },
    epochs: [],
  };
}

/**
 * The record of a log whose files are shorter than it says: an epoch is verified no longer whose start they do not
 * reach, or an election that takes what is left would prefer this log to a longer one.
 */
export function shortened(from: LogMetadata, epochs: EpochHistory): LogMetadata {
  const reached = epochs.at(-1)?.epoch ?? -1;
  return { ...from, verifiedEpoch: Math.min(from.verifiedEpoch, reached) };
}
