/**
 * Lookups by offset and by timestamp. Each starts at a sparse index entry and scans batch headers
 * from there, without verifying checksums.
 */

import { invariant } from '../../../proto/model/invariant.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { RetainedSegment } from '../core/log-policies.ts';
import type { IndexEntry } from '../core/sparse-index.ts';
import type { FileSystem } from '../disk/file-system.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandlePool } from './handle-pool.ts';
import { corruptionError, type LogBatch, type Segment, sumBytes } from './segment.ts';
import { ignoreUnreadable, type ScanRange, scanFile } from './segment-scan.ts';
import type { SegmentSet } from './segment-set.ts';

export type TimestampMatch = Pick<LogBatch, 'baseOffset' | 'maxTimestamp'>;

/**
 * Finds the start of the batch that contains `target`, or the log end. If corrupt headers come
 * first, or with `stopAtUnreadable` an unreadable sector, returns the end of the valid batches,
 * unless they `mustBeIntact`.
 */
export async function findPosition(
  handles: HandlePool,
  segments: SegmentSet,
  target: Offset,
  stopAtUnreadable = false,
  mustBeIntact = false,
): Promise<LogPosition> {
  const segment = segments.floor(target);
  invariant(segment !== undefined, `offset ${target} must not be below the oldest segment`);
  const segmentBase = segment.baseOffset;
  if (target >= segment.endOffset)
    return { offset: segment.endOffset, segmentBase, position: segment.bytes };
  // A partly unreadable segment cannot be indexed, and is scanned from its start.
  const entry = await segments.entryFor(segment, target).catch(ignoreUnreadable);
  const range = { ...rangeFrom(segment, entry), stopAtUnreadable };
  let found: LogPosition | undefined;
  const end = await scanFile(handles, segment.path, range, ({ header, position }) => {
    if (header.lastOffset < target) return 'continue';
    found = { offset: header.baseOffset, segmentBase, position };
    return 'stop';
  });
  if (mustBeIntact && found === undefined && (end.nextOffset ?? segmentBase) < target)
    throw corruptionError(segment, end.position, end.reason ?? 'unexpected end of file');
  return (
    found ?? { offset: offset(end.nextOffset ?? segmentBase), segmentBase, position: end.position }
  );
}

/** The total size of the batches that overlap the offset range [from, to). */
export function countBytesBetween(
  handles: HandlePool,
  segments: SegmentSet,
  from: number,
  to: number,
): Promise<number> {
  return segments.retryIfSwapped(async () => {
    const start = await bytesUpToBatch(handles, segments, from, 'exclusive');
    const end = await bytesUpToBatch(handles, segments, to - 1, 'inclusive');
    return Math.max(0, end - start);
  });
}

/** The size of the log up to the batch that contains `target`, with or without that batch. */
async function bytesUpToBatch(
  handles: HandlePool,
  segments: SegmentSet,
  target: number,
  bound: 'exclusive' | 'inclusive',
): Promise<number> {
  const all = segments.all();
  const before = sumBytes(all.filter(({ endOffset }) => endOffset <= target));
  const segment = all.find(({ endOffset }) => endOffset > target);
  if (segment === undefined || segment.bytes === 0 || target < segment.baseOffset) return before;
  const entry = await segments.entryFor(segment, target);
  let within = entry.position;
  await scanFile(handles, segment.path, rangeFrom(segment, entry), ({ header, position }) => {
    within = position;
    if (header.lastOffset < target) return 'continue';
    if (bound === 'inclusive') within += header.byteLength;
    return 'stop';
  });
  return before + within;
}

/** Finds the first batch, from offset `from` on, that has a record at or after `timestamp`. */
export async function searchByTimestamp(
  handles: HandlePool,
  segments: SegmentSet,
  timestamp: number,
  from: number,
): Promise<TimestampMatch | undefined> {
  for (const segment of segments.all()) {
    if (segment.endOffset <= from || segment.bytes === 0) continue;
    const largest = await segments.findLargestTimestamp(segment);
    if (largest !== undefined && largest < timestamp) continue;
    const index = largest === undefined ? undefined : await segments.fullIndex(segment);
    const entry = index?.floorByTimestamp(timestamp);
    const range = { ...rangeFrom(segment, entry), stopAtUnreadable: true };
    let found: TimestampMatch | undefined;
    const end = await scanFile(handles, segment.path, range, ({ header }) => {
      if (header.maxTimestamp < timestamp || header.lastOffset < from) return 'continue';
      if (header.recordCount === 0) return 'continue';
      found = header;
      return 'stop';
    });
    if (found !== undefined) return found;
    // The match may be in the corrupt part. Skipping it would make the consumer start too late.
    if (end.kind === 'bad')
      throw corruptionError(segment, end.position, end.reason ?? 'unexpected end of file');
  }
  return undefined;
}

/**
 * The segment's largest timestamp, or the file's modification time if that is absent or unreadable.
 * Assuming 0 instead would compact the segment at once, and assuming "now" would keep it forever.
 */
export async function newestRecordTime(
  fs: FileSystem,
  segments: SegmentSet,
  segment: Segment,
  nowMs: number,
): Promise<number> {
  const largest = await segments.findLargestTimestamp(segment).catch(ignoreUnreadable);
  if (largest !== undefined && largest >= 0) return largest;
  return (await fs.stat(segment.path))?.modifiedMs ?? nowMs;
}

/** The timestamp of the segment's first batch, but no later than the file's last change or now. */
export async function oldestRecordTime(
  fs: FileSystem,
  segments: SegmentSet,
  segment: Segment,
  nowMs: number,
): Promise<number> {
  if (segment.bytes === 0) return nowMs;
  const { firstTimestamp } =
    segment.kind === 'active' ? segment : await segments.fullIndex(segment);
  const modifiedMs = (await fs.stat(segment.path))?.modifiedMs ?? nowMs;
  return Math.min(firstTimestamp < 0 ? nowMs : firstTimestamp, modifiedMs, nowMs);
}

/** Describes the segments, looking up timestamps only as far as the first unexpired one. */
export async function describeForRetention(
  fs: FileSystem,
  segments: SegmentSet,
  retentionMs: number,
  nowMs: number,
): Promise<RetainedSegment[]> {
  const described: RetainedSegment[] = [];
  let isRetained = retentionMs < 0;
  for (const segment of segments.all()) {
    const largestTimestamp = isRetained
      ? nowMs
      : await newestRecordTime(fs, segments, segment, nowMs);
    if (nowMs - largestTimestamp <= retentionMs) isRetained = true;
    const { baseOffset, endOffset, bytes } = segment;
    described.push({ baseOffset, endOffset, bytes, largestTimestamp });
  }
  return described;
}

function rangeFrom(segment: Segment, entry: IndexEntry | undefined): ScanRange {
  const nextOffset = entry?.offset ?? segment.baseOffset;
  return { from: entry?.position ?? 0, to: segment.bytes, nextOffset, epoch: -1, checkCrc: false };
}
