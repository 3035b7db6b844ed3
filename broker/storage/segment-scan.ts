/**
 * Walks the batches of a segment file in order, reading large pieces. It stops at the first bytes
 * that are not the next batch of the log and says why; what that means is not decided here.
 */

import { type BatchHeader, readBatchHeader } from '../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../proto/records/batch-layout.ts';
import { type FileHandle, FileSystemError } from '../../proto/runtime/file-system.ts';
import { type BatchExpectation, checkBatch } from './batch-check.ts';
import type { HandlePool } from './handle-pool.ts';

/** Bytes read at a time; a longer batch is read by itself. */
const pieceBytes = 1024 * 1024;

/** What is wrong with bytes that the disk does not give back. */
export const unreadableReason = 'the disk cannot read it';

/** Where to scan, and what the first batch must continue. */
export interface ScanRange extends BatchExpectation {
  readonly from: number;
  /** Exclusive; bytes behind it are not looked at. */
  readonly to: number;
  /** Bytes that the disk cannot read end the scan as bad ones do; otherwise it fails there. */
  readonly stopAtUnreadable?: boolean;
}

/** One good batch: its head, its byte position in the segment, and the bytes its head points into. */
export interface ScannedBatch {
  readonly header: BatchHeader;
  readonly position: number;
  /** Valid during the visit only: the chunk is read into again. */
  readonly chunk: Buffer;
}

/** Called for each good batch; `stop` ends the scan behind it. */
export type BatchVisitor = (batch: ScannedBatch) => 'continue' | 'stop';

/** How the scan ended: all was good, the visitor had enough, or bad bytes at `position`. */
export interface ScanResult {
  readonly kind: 'whole' | 'stopped' | 'bad';
  /** Exclusive end, in bytes, of the good batches. */
  readonly position: number;
  /** The offset after the last good batch; what was asked for if there was none. */
  readonly nextOffset: number | undefined;
  readonly epoch: number;
  readonly reason: string | undefined;
}

/** Scans a range of a segment file, which is held open as long. */
export async function scanFile(
  handles: HandlePool,
  path: string,
  range: ScanRange,
  visit: BatchVisitor,
): Promise<ScanResult> {
  const lease = await handles.lease(path, 'write');
  try {
    return await scanSegment(lease.handle, range, visit);
  } finally {
    lease.release();
  }
}

/** Scans a range of one segment. */
export async function scanSegment(
  file: Pick<FileHandle, 'read'>,
  range: ScanRange,
  visit: BatchVisitor,
): Promise<ScanResult> {
  let chunk = Buffer.allocUnsafeSlow(Math.max(1, Math.min(pieceBytes, range.to - range.from)));
  let position = range.from;
  /** The next batch has so many bytes at least. */
  let needed: number = batchHeaderBytes;
  let { nextOffset, epoch } = range;
  const end = (kind: ScanResult['kind'], reason?: string): ScanResult => ({
    kind,
    position,
    nextOffset,
    epoch,
    reason,
  });

  while (position < range.to) {
    const target = chunk.subarray(0, Math.min(chunk.length, range.to - position));
    const read = await readPiece(file, target, { position, needed }).catch(
      range.stopAtUnreadable === true ? ignoreUnreadable : undefined,
    );
    if (read === undefined) return end('bad', unreadableReason);
    const { count, wanted } = read;
    let at = 0;
    while (at < count) {
      const header = readBatchHeader(chunk, at, count);
      if (header.kind === 'error') return end('bad', header.reason);
      if (header.kind === 'torn') {
        const isCut = position + header.bytesNeeded > range.to || count < wanted;
        if (isCut) return end('bad', 'a batch is cut short');
        break;
      }
      const reason = checkBatch(chunk, header, { nextOffset, epoch, checkCrc: range.checkCrc });
      if (reason !== undefined) return end('bad', reason);

      const wish = visit({ header, position, chunk });
      at += header.byteLength;
      position += header.byteLength;
      nextOffset = header.lastOffset + 1;
      epoch = header.leaderEpoch;
      if (wish === 'stop') return end('stopped');
    }
    if (at === 0) {
      // Not one whole batch fitted, or the file is shorter than stated.
      if (count < wanted) return end('bad', 'the file ends early');
      const header = readBatchHeader(chunk, 0, count);
      needed = header.kind === 'torn' ? header.bytesNeeded : pieceBytes;
      chunk = Buffer.allocUnsafeSlow(Math.max(needed, pieceBytes));
    } else {
      needed = batchHeaderBytes;
    }
  }
  return end('whole');
}

/** Reads a chunk; before a place that the disk cannot read a shorter one, while the next batch may fit. */
async function readPiece(
  file: Pick<FileHandle, 'read'>,
  target: Buffer,
  next: { readonly position: number; readonly needed: number },
): Promise<{ readonly count: number; readonly wanted: number }> {
  for (let wanted = target.length; ; wanted = Math.max(next.needed, wanted >>> 1)) {
    try {
      return { count: await readFully(file, target.subarray(0, wanted), next.position), wanted };
    } catch (error) {
      if (wanted <= next.needed) throw error;
      ignoreUnreadable(error);
    }
  }
}

/** For a failure that a bad place on the disk explains; any other goes on. */
export function ignoreUnreadable(error: unknown): undefined {
  if (error instanceof FileSystemError && error.isUnreadable) return undefined;
  throw error;
}

/** Reads until the target is full or the file ends. */
export async function readFully(
  file: Pick<FileHandle, 'read'>,
  target: Buffer,
  position: number,
): Promise<number> {
  let done = 0;
  while (done < target.length) {
    const count = await file.read(done === 0 ? target : target.subarray(done), position + done);
    if (count === 0) break;
    done += count;
  }
  return done;
}
