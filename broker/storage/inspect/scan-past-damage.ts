/** Scans a whole segment for the offline tools. Damage must not hide the intact batches after it. */
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import type { HandlePool } from '../segment/handle-pool.ts';
import type { SegmentFile } from '../segment/segment-files.ts';
import { type BatchVisitor, type ScanResult, scanSegment } from '../segment/segment-scan.ts';
import { type FoundBatch, findValidBatch, zeroIfUnreadable } from '../segment/segment-survey.ts';

/** A run of valid batches that has ended. If invalid bytes ended it, `next` is the batch after them. */
export interface ScanStep extends ScanResult {
  readonly nextOffset: number;
  readonly next: FoundBatch | undefined;
}

/** Yields each time that the scan ends: at invalid bytes, when `visit` stops it, and at the end. */
export async function* scanPastDamage(
  handles: HandlePool,
  file: SegmentFile & { readonly previousEpoch?: number },
  visit: BatchVisitor,
): AsyncGenerator<ScanStep> {
  const lease = await handles.lease(file.path, 'write');
  const checks = { to: file.bytes, checkCrc: true, stopAtUnreadable: true };
  let start = { from: 0, nextOffset: Number(file.baseOffset), epoch: file.previousEpoch ?? -1 };
  try {
    for (;;) {
      const end = await scanSegment(lease.handle, { ...checks, ...start }, visit);
      const { position, nextOffset = start.nextOffset, epoch } = end;
      const belongs = ({ baseOffset }: BatchHeader): boolean => baseOffset >= nextOffset;
      const rest = { from: position + 1, to: file.bytes, belongs };
      const found =
        end.kind === 'bad' && (await findValidBatch(zeroIfUnreadable(lease.handle), rest));
      const next = typeof found === 'object' ? found : undefined;
      yield { ...end, nextOffset, next };
      // The epoch is outside the checksum, so the one before the damage may be what is wrong.
      if (next) start = { from: next.position, nextOffset: next.header.baseOffset, epoch: -1 };
      else if (end.kind === 'stopped') start = { from: position, nextOffset, epoch };
      else return;
    }
  } finally {
    lease.release();
  }
}

/** Names the offsets that the invalid bytes at the end of a step have made unreadable. */
export function damagedOffsets({ nextOffset, next }: ScanStep): string {
  if (next === undefined) return `from ${nextOffset}`;
  const last = next.header.baseOffset - 1;
  return last < nextOffset ? 'none' : `${nextOffset} to ${last}`;
}
