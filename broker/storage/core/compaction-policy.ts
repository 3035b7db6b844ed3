/**
 * Decides when to compact a log, which segments to include, and which records to keep.
 *
 * Only sealed, flushed segments below the LSO are compacted, since ordinary truncation
 * never reaches them. Below `cleanedTo` each key occurs once. The rest of the log is dirty.
 */

import { extensionFor, type QueueHold } from './log-policies.ts';

/** Settings of a compacted topic. */
export interface CompactionSettings {
  /** The fraction of dirty bytes, from 0 to 1, at which a pass becomes due. */
  readonly minDirtyRatio: number;
  /** Records younger than this are not compacted. */
  readonly minLagMs: number;
  /** A record of this age makes a pass due, whatever the dirty ratio. */
  readonly maxLagMs?: number | undefined;
  /** How long a tombstone is kept once it is the only record of its key. */
  readonly deleteRetentionMs: number;
  /** Adjacent segments are merged up to this size. */
  readonly segmentBytes: number;
}

export interface CompactedSegment {
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly bytes: number;
  /** Falls back to the file's modification time if the records have no timestamps. */
  readonly largestTimestamp: number;
}

export interface CompactionInput {
  /** The sealed segments, oldest first. */
  readonly segments: readonly CompactedSegment[];
  /** Lowered to the last stable offset while a transaction is unfinished. */
  readonly highWatermark: number;
  /** Segments that end at or below it are flushed in place. */
  readonly flushedTo: number;
  readonly cleanedTo: number;
  readonly hold?: QueueHold | undefined;
  /** The earliest time at which a tombstone can be dropped, or -1. */
  readonly nextHorizonMs: number;
  /** A record is older than `maxLagMs`, or the last pass ran out of memory for keys. */
  readonly ignoresDirtyRatio?: boolean;
  /** True if every replica has the tombstones. */
  readonly mayDropTombstones: boolean;
  readonly nowMs: number;
}

/** The pass includes the segments that end at or below `end`. */
export interface CompactionPlan {
  readonly end: number;
}

/** Returns undefined if no pass is due. */
export function planCompaction(
  settings: CompactionSettings,
  input: CompactionInput,
): CompactionPlan | undefined {
  let last: CompactedSegment | undefined;
  let cleanBytes = 0;
  let dirtyBytes = 0;
  for (const segment of input.segments) {
    if (segment.endOffset > input.highWatermark || segment.endOffset > input.flushedTo) break;
    const isDirty = segment.endOffset > input.cleanedTo;
    // Without a minimum lag, a timestamp in the future must not hold back the rest of the log.
    const ageMs = Math.max(0, input.nowMs - segment.largestTimestamp);
    if (isDirty && ageMs < settings.minLagMs + extensionFor(input.hold, segment.endOffset)) break;
    last = segment;
    if (isDirty) dirtyBytes += segment.bytes;
    else cleanBytes += segment.bytes;
  }
  if (last === undefined) return undefined;
  const minDirtyRatio = input.ignoresDirtyRatio === true ? 0 : settings.minDirtyRatio;
  const isDirtyEnough = dirtyBytes > 0 && dirtyBytes >= minDirtyRatio * (dirtyBytes + cleanBytes);
  const tombstonesAreDue =
    input.mayDropTombstones && input.nextHorizonMs >= 0 && input.nextHorizonMs <= input.nowMs;
  // The previous pass may have ended inside a segment that now counts as too young. A pass that
  // ends before `cleanedTo` would never be recorded.
  const reachesDirty = last.endOffset >= input.cleanedTo;
  return isDirtyEnough || (tombstonesAreDue && reachesDirty) ? { end: last.endOffset } : undefined;
}

/**
 * Buckets a segment by age. Only segments in the same bucket are merged, because a segment expires
 * by its newest record and would never do so if it kept absorbing newer ones. Merging thus extends
 * a record's life by at most a quarter of `retentionMs`.
 */
export function retentionPeriod(
  { largestTimestamp }: CompactedSegment,
  retentionMs: number,
): number {
  return retentionMs < 0 ? 0 : Math.floor(largestTimestamp / Math.max(1, retentionMs / 4));
}

/** Groups adjacent segments for merging. Returns half-open index ranges. */
export function groupSegments(
  segments: readonly { readonly bytes: number; readonly period?: number | undefined }[],
  maxBytes: number,
): readonly (readonly [from: number, to: number])[] {
  const groups: (readonly [number, number])[] = [];
  let from = 0;
  let bytes = 0;
  for (const [index, segment] of segments.entries()) {
    if (
      index > from &&
      (bytes + segment.bytes > maxBytes || segment.period !== segments[from]?.period)
    ) {
      groups.push([from, index]);
      from = index;
      bytes = 0;
    }
    bytes += segment.bytes;
  }
  if (segments.length > from) groups.push([from, segments.length]);
  return groups;
}

export interface CandidateRecord {
  readonly offset: number;
  /** The key's latest offset in the map. Undefined if it is not in the map or there is no key. */
  readonly newest: number | undefined;
  readonly isTombstone: boolean;
}

export interface RetainCriteria {
  /** The map covers the dirty records below this offset. */
  readonly mapEnd: number;
  /** The batch's delete horizon, once a pass has set it. */
  readonly horizonMs: number | undefined;
  readonly nowMs: number;
  readonly mayDropTombstones: boolean;
}

/** Drops superseded records and expired tombstones. Records without a key are always kept. */
export function shouldRetainRecord(record: CandidateRecord, pass: RetainCriteria): boolean {
  if (record.offset >= pass.mapEnd) return true;
  if (record.newest !== undefined && record.newest > record.offset) return false;
  const isExpired = pass.horizonMs !== undefined && pass.horizonMs <= pass.nowMs;
  return !(record.isTombstone && isExpired && pass.mayDropTombstones);
}
