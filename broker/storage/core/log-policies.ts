/** Decides when to roll a segment, which segments retention deletes, and when to unload a log. */

export interface RollSettings {
  readonly segmentBytes: number;
  readonly segmentMs: number;
}

export interface ActiveSegmentInfo {
  readonly bytes: number;
  /** The monotonic time of the first write since the segment was loaded, if any. */
  readonly firstWriteMs: number | undefined;
  /** The first batch's timestamp, or -1 if it has none or it is unknown. */
  readonly firstTimestamp: number;
}

export interface NextBatch {
  readonly bytes: number;
  readonly timestamp: number;
  readonly nowMs: number;
}

/**
 * A segment stays active for at least this long per segment that its log has. A week of writes with
 * `segment.ms=1` then leaves about 11,000 segments instead of millions.
 */
const minAgePerSegmentMs = 10;

/**
 * Whether the next batch belongs in a new segment.
 *
 * Until the first write after loading, age is the difference between record timestamps. These are
 * not compared with the clock, as all of them may be old. Afterwards only the clock counts, or a
 * producer with widely spaced timestamps would roll a segment with every batch.
 */
export function shouldRoll(
  settings: RollSettings,
  active: ActiveSegmentInfo,
  next: NextBatch,
  sealedCount = 0,
): boolean {
  if (active.bytes === 0) return false;
  if (active.bytes + next.bytes > settings.segmentBytes) return true;
  if (active.firstWriteMs !== undefined)
    return (
      next.nowMs - active.firstWriteMs >=
      Math.max(settings.segmentMs, sealedCount * minAgePerSegmentMs)
    );
  return active.firstTimestamp >= 0 && next.timestamp - active.firstTimestamp >= settings.segmentMs;
}

/** -1 means unlimited. */
export interface RetentionSettings {
  readonly retentionMs: number;
  readonly retentionBytes: number;
}

export interface RetainedSegment {
  readonly baseOffset: number;
  readonly endOffset: number;
  readonly bytes: number;
  /** Falls back to the file's modification time if the records have no timestamps. */
  readonly largestTimestamp: number;
}

/** The records of a partition that a queue may not have finished. */
export interface QueueHold {
  /** Every queue has finished the records below this offset. */
  readonly from: number;
  readonly extensionMs: number;
}

/**
 * How much longer than usual the records below `endOffset` must be kept for a queue
 * (rule retention-waits-for-queues).
 */
export function extensionFor(hold: QueueHold | undefined, endOffset: number): number {
  return hold !== undefined && endOffset > hold.from ? hold.extensionMs : 0;
}

export interface RetentionInput {
  readonly hold?: QueueHold | undefined;
  /** Oldest first, ending with the active segment. */
  readonly segments: readonly RetainedSegment[];
  /** Lowered to the last stable offset while a transaction is unfinished. */
  readonly highWatermark: number;
  readonly logStartOffset: number;
  readonly nowMs: number;
}

/**
 * Returns false if retention cannot have work to do, so that an idle log need not be loaded. A log
 * of unknown age (-1), as after a crash before its first checkpoint, is loaded once to find out.
 */
export function mayExpire(
  settings: RetentionSettings,
  log: { readonly bytes: number; readonly oldestTimestamp: number },
  nowMs: number,
): boolean {
  const { bytes, oldestTimestamp } = log;
  if (settings.retentionBytes >= 0 && bytes > settings.retentionBytes) return true;
  if (settings.retentionMs < 0 || bytes === 0) return false;
  return oldestTimestamp < 0 || nowMs - oldestTimestamp > settings.retentionMs;
}

/**
 * Returns the log start offset after retention. Whole segments are deleted oldest first, and only
 * below the high watermark (rule retention-and-resets). The active segment expires by time but not by size.
 */
export function retentionStart(settings: RetentionSettings, input: RetentionInput): number {
  let total = 0;
  for (const segment of input.segments) total += segment.bytes;

  let start = input.logStartOffset;
  for (const [index, segment] of input.segments.entries()) {
    if (segment.endOffset > input.highWatermark || segment.bytes === 0) break;
    const isActive = index === input.segments.length - 1;
    const maxAgeMs = settings.retentionMs + extensionFor(input.hold, segment.endOffset);
    const tooOld = settings.retentionMs >= 0 && input.nowMs - segment.largestTimestamp > maxAgeMs;
    const overSize =
      !isActive && settings.retentionBytes >= 0 && total - segment.bytes >= settings.retentionBytes;
    // `deleteRecords` may have moved the log start offset past this segment.
    const isDeleted = segment.endOffset <= input.logStartOffset;
    if (!tooOld && !overSize && !isDeleted) break;
    total -= segment.bytes;
    if (segment.endOffset > start) start = segment.endOffset;
  }
  return start;
}

const unloadsPerRound = 250;

interface UnloadInput {
  /** Consecutive checkpoint rounds that found the log unchanged, including this one. */
  readonly quietRounds: number;
  readonly loadedLogs: number;
  readonly maxLoadedLogs: number;
}

/**
 * Unloading and reloading a log costs about 100 times as much as an append. If thousands of logs
 * each get a batch every few seconds, nearly every batch would pay that. So the more logs are
 * loaded, the longer each stays, which averages at most `unloadsPerRound` while under the limit.
 */
export function shouldUnload({ quietRounds, loadedLogs, maxLoadedLogs }: UnloadInput): boolean {
  if (quietRounds === 0) return false;
  return loadedLogs > maxLoadedLogs || quietRounds * unloadsPerRound >= loadedLogs;
}
