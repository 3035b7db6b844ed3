/** Finds the valid batches of a damaged segment. Unlike a scan, it carries on after invalid bytes. */
import { limits } from '../../../proto/model/limits/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import {
  type BatchHeader,
  crcMatches,
  readBatchHeader,
} from '../../../proto/records/batch-header.ts';
import { batchHeaderBytes, batchMagic, layout } from '../../../proto/records/batch-layout.ts';
import { type BatchRun, diskBlockBytes } from '../core/damaged-ranges.ts';
import type { FileHandle } from '../disk/file-system.ts';
import { ignoreUnreadable, readFully, type ScannedBatch, scanSegment } from './segment-scan.ts';

type ReadableFile = Pick<FileHandle, 'read'>;

/** A byte range, and which batches could belong in it. */
export interface BatchSearch {
  readonly from: number;
  readonly to: number;
  belongs(header: BatchHeader): boolean;
}

export type FoundBatch = Omit<ScannedBatch, 'chunk'>;

/** Whatever follows this many runs counts as damaged. */
const maxRuns = 256;

/** Returns the runs of valid batches, in the order of their positions, and visits each batch. */
export async function findRuns(
  file: ReadableFile,
  search: BatchSearch,
  visit: (batch: FoundBatch) => void,
): Promise<BatchRun[]> {
  const runs: BatchRun[] = [];
  const checks = { nextOffset: undefined, epoch: -1, checkCrc: true, stopAtUnreadable: true };
  for (let { from } = search; runs.length < maxRuns;) {
    let run = undefined as BatchRun | undefined;
    await scanSegment(file, { from, to: search.to, ...checks }, (batch) => {
      const { header, position } = batch;
      if (!search.belongs(header)) return 'stop';
      visit(batch);
      const last = { baseOffset: header.baseOffset, crc: header.crc };
      const end = { to: offset(header.lastOffset + 1), endPosition: position + header.byteLength };
      run = { position: from, first: run?.first ?? last, last, ...end };
      return 'continue';
    });
    if (run !== undefined) runs.push(run);
    const rest = { ...search, from: run?.endPosition ?? from + 1 };
    const next = await findValidBatch(zeroIfUnreadable(file), rest);
    if (typeof next !== 'object') break;
    from = next.position;
  }
  return runs;
}

/** Wraps a file so that its unreadable blocks read as zeros. */
export function zeroIfUnreadable(file: ReadableFile): ReadableFile {
  let hasFailed = false;
  const read = async (target: Uint8Array, position: number): Promise<number> => {
    const count = hasFailed ? undefined : await file.read(target, position).catch(ignoreUnreadable);
    if (count !== undefined) return count;
    hasFailed = true;
    const block = target.subarray(0, diskBlockBytes - (position % diskBlockBytes));
    return (await file.read(block, position).catch(ignoreUnreadable)) ?? block.fill(0).length;
  };
  return { read };
}

const chunkBytes = 2 * limits.maxBatchBytes;

/**
 * Limits checksum work per chunk. Real batches do not overlap, so they total one chunk at most, but
 * fake headers inside a record value could claim hundreds of gigabytes.
 */
const maxCheckedBytes = 8 * chunkBytes;

/**
 * Searches for the first valid batch, byte by byte since a length may be corrupt. The result is
 * `undecided` if there are more candidates than can be checked.
 */
export async function findValidBatch(
  file: ReadableFile,
  search: BatchSearch,
): Promise<FoundBatch | 'none' | 'undecided'> {
  // Chunks overlap by the maximum batch size, so every batch lies entirely within one.
  const step = chunkBytes - limits.maxBatchBytes;
  for (let start = search.from; start < search.to; start += step) {
    const buffer = Buffer.allocUnsafeSlow(Math.min(chunkBytes, search.to - start));
    const chunk = buffer.subarray(0, await readFully(file, buffer, start));
    let checkedBytes = 0;
    for (let at = 0; at < step && at + batchHeaderBytes <= chunk.length; at++) {
      if (chunk[at + layout.magic] !== batchMagic) continue;
      const header = readBatchHeader(chunk, at);
      if (header.kind !== 'batch' || !search.belongs(header)) continue;
      checkedBytes += header.byteLength;
      if (checkedBytes > maxCheckedBytes) return 'undecided';
      if (crcMatches(chunk, header)) return { header, position: start + at };
    }
  }
  return 'none';
}
