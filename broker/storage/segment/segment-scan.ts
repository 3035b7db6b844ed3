/**
 * Scans the batches of a segment file in large chunks. A scan stops at the first invalid batch and
 * reports why. The caller decides whether that is a torn write or corruption.
 */

import {
  type BatchHeader,
  crcMatches,
  readBatchHeader,
} from '../../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../../proto/records/batch-layout.ts';
import { type EpochHistory, epochAt } from '../core/epoch-history.ts';
import { type FileHandle, FileSystemError } from '../disk/file-system.ts';
import type { HandlePool } from './handle-pool.ts';

/** The read size. The buffer grows for a larger batch. */
const chunkBytes = 1024 * 1024;

export const unreadableReason = 'unreadable disk sector';

/** The byte range to scan, and what to expect of its first batch. */
export interface ScanRange extends BatchExpectation {
  readonly from: number;
  /** Exclusive. */
  readonly to: number;
  /** Treat an unreadable sector like an invalid batch instead of throwing. */
  readonly stopAtUnreadable?: boolean;
  /**
   * Read into this buffer, and stop after the batches of one read, which then stay valid after their
   * visit. A batch that does not fit gets a buffer of its own.
   */
  readonly singleChunk?: Buffer;
  /** Delays the visits after each read, so that many costly scans do not share one tick. */
  readonly beforeChunk?: () => Promise<void> | undefined;
}

/** A valid batch. `position` is relative to the file, and `header.at` to `chunk`. */
export interface ScannedBatch {
  readonly header: BatchHeader;
  readonly position: number;
  /** Valid only during the visit, because the buffer is reused. */
  readonly chunk: Buffer;
}

/** Returning `'stop'` ends the scan after this batch. */
export type BatchVisitor = (batch: ScannedBatch) => 'continue' | 'stop';

export interface ScanResult {
  /** The whole range was valid, the visitor stopped the scan, or `position` holds bad data. */
  readonly kind: 'whole' | 'stopped' | 'bad';
  /** The byte position after the last valid batch. */
  readonly position: number;
  /** The offset after the last valid batch, or the range's `nextOffset` if there was none. */
  readonly nextOffset: number | undefined;
  readonly epoch: number;
  readonly reason: string | undefined;
}

/** Leases the file at `path` and scans it. */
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

export async function scanSegment(
  file: Pick<FileHandle, 'read'>,
  range: ScanRange,
  visit: BatchVisitor,
): Promise<ScanResult> {
  let chunk = range.singleChunk ?? allocateChunk(range.to - range.from);
  let position = range.from;
  /** A lower bound on the size of the next batch. */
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
    const read = await readChunk(file, target, { position, needed }).catch(
      range.stopAtUnreadable === true ? ignoreUnreadable : undefined,
    );
    if (read === undefined) return end('bad', unreadableReason);
    if (range.beforeChunk !== undefined) await range.beforeChunk();
    const { count, wanted } = read;
    let at = 0;
    while (at < count) {
      const header = readBatchHeader(chunk, at, count);
      if (header.kind === 'error') return end('bad', header.reason);
      if (header.kind === 'torn') {
        const isIncomplete = position + header.bytesNeeded > range.to || count < wanted;
        if (isIncomplete) return end('bad', 'incomplete batch');
        break;
      }
      const reason = checkBatch(chunk, header, { nextOffset, epoch, checkCrc: range.checkCrc });
      if (reason !== undefined) return end('bad', reason);

      const decision = visit({ header, position, chunk });
      at += header.byteLength;
      position += header.byteLength;
      nextOffset = header.lastOffset + 1;
      epoch = header.leaderEpoch;
      if (decision === 'stop') return end('stopped');
    }
    if (at === 0) {
      // The next batch is larger than the chunk, or the file is shorter than the range.
      if (count < wanted) return end('bad', 'unexpected end of file');
      const header = readBatchHeader(chunk, 0, count);
      needed = header.kind === 'torn' ? header.bytesNeeded : chunkBytes;
      chunk = Buffer.allocUnsafeSlow(Math.max(needed, chunkBytes));
    } else {
      if (range.singleChunk !== undefined && position < range.to) return end('stopped');
      needed = batchHeaderBytes;
    }
  }
  return end('whole');
}

/** Allocates the read buffer for scanning `bytes` bytes. */
export function allocateChunk(bytes: number): Buffer {
  return Buffer.allocUnsafeSlow(Math.max(1, Math.min(chunkBytes, bytes)));
}

/** On an unreadable sector, halves the read down to `needed`, which may lie before the sector. */
async function readChunk(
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

/** A `catch` handler that swallows unreadable-sector errors and rethrows anything else. */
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

export interface BatchExpectation {
  /** The expected base offset, if known. */
  readonly nextOffset: number | undefined;
  /** The previous batch's leader epoch, or -1 if unknown. */
  readonly epoch: number;
  readonly checkCrc: boolean;
}

/**
 * Returns why a batch read from disk is invalid, or undefined. The checksum does not cover the base
 * offset or leader epoch, so those are checked against the previous batch (rule verify-every-batch).
 */
export function checkBatch(
  bytes: Buffer,
  header: BatchHeader,
  expected: BatchExpectation,
): string | undefined {
  if (expected.nextOffset !== undefined && header.baseOffset !== expected.nextOffset) {
    return `offset ${expected.nextOffset} is missing; found a batch at offset ${header.baseOffset} instead`;
  }
  if (header.leaderEpoch < expected.epoch) {
    return `leader epoch decreases from ${expected.epoch} to ${header.leaderEpoch}`;
  }
  if (expected.checkCrc && !crcMatches(bytes, header)) return 'checksum mismatch';
  return undefined;
}

/**
 * Returns a reason if the batch's epoch contradicts the epoch history. Looks up the batch's last
 * offset, because the log and its history may start in the middle of a batch.
 */
export function checkEpoch(header: BatchHeader, history: EpochHistory): string | undefined {
  const known = epochAt(history, header.lastOffset);
  const agrees = known === undefined || known === header.leaderEpoch;
  return agrees
    ? undefined
    : `leader epoch ${header.leaderEpoch} does not match the epoch history, which has ${known}`;
}
