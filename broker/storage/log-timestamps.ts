/**
 * Looks up batches by timestamp: indexes say where to begin, heads of batches decide. And how young what is in
 * a segment is.
 */
import type { FileSystem } from '../../proto/runtime/file-system.ts';
import type { HandlePool } from './handle-pool.ts';
import type { LogBatch } from './log-batch.ts';
import { readFailure } from './log-failure.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import type { Segment } from './segment.ts';
import { ignoreUnreadable, scanFile } from './segment-scan.ts';
import type { SegmentSet } from './segment-set.ts';
import { corruptionError } from './take-batches.ts';

/** The batch that holds the first record with a timestamp at or above the one asked for. */
export type TimestampMatch = Pick<LogBatch, 'baseOffset' | 'maxTimestamp'>;

/** The first batch whose largest timestamp reaches the one asked for. */
export async function findTimestamp(
  life: LogLifecycle,
  timestamp: number,
): Promise<TimestampMatch | undefined> {
  const { state, writer, tail, context } = life;
  // What is not written yet is in memory. It is not waited for: a full disk may have no room for it.
  const unwritten = tail.firstSince(timestamp, writer.written);
  const segments = await life.lookAt().catch((error: unknown) => {
    throw readFailure(life, error);
  });
  for (;;) {
    const wanted = { timestamp, from: state.logStartOffset };
    try {
      const look = () => findWritten(context.handles, segments, wanted);
      return (await segments.retryIfSwapped(look)) ?? unwritten;
    } catch (error) {
      // A file may have gone with records that were deleted meanwhile: then the rest is looked through.
      if (state.logStartOffset <= wanted.from) throw readFailure(life, error);
    }
  }
}

async function findWritten(
  handles: HandlePool,
  segments: SegmentSet,
  wanted: { readonly timestamp: number; readonly from: number },
): Promise<TimestampMatch | undefined> {
  for (const segment of segments.all()) {
    if (segment.endOffset <= wanted.from || segment.bytes === 0) continue;
    const largest = await segments.findLargestTimestamp(segment);
    if (largest !== undefined && largest < wanted.timestamp) continue;
    const index = largest === undefined ? undefined : await segments.fullIndex(segment);
    const entry = index?.floorByTimestamp(wanted.timestamp);
    let found: TimestampMatch | undefined;
    const range = {
      from: entry?.position ?? 0,
      to: segment.bytes,
      stopAtUnreadable: true,
      nextOffset: entry?.offset ?? segment.baseOffset,
      epoch: -1,
      checkCrc: false,
    };
    const end = await scanFile(handles, segment.path, range, ({ header }) => {
      if (header.maxTimestamp < wanted.timestamp || header.lastOffset < wanted.from) {
        return 'continue';
      }
      found = header;
      return 'stop';
    });
    if (found !== undefined) return found;
    // What is wanted may lie there: behind it readers would begin too late.
    if (end.kind === 'bad')
      throw corruptionError(segment, end.position, end.reason ?? 'it ends early');
  }
  return undefined;
}

/**
 * The time of the youngest record of a segment. Where no record has a timestamp, or the disk cannot read them,
 * it is as old as the last write to the file: as if from the beginning of time it would be compacted at once, and
 * as if from now stay for ever.
 */
export async function newestRecordTime(
  fs: FileSystem,
  segments: SegmentSet,
  { segment, nowMs }: { readonly segment: Segment; readonly nowMs: number },
): Promise<number> {
  const largest = await segments.findLargestTimestamp(segment).catch(ignoreUnreadable);
  if (largest !== undefined && largest >= 0) return largest;
  return (await fs.stat(segment.path))?.modifiedMs ?? nowMs;
}
