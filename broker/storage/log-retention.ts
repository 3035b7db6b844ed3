/** Retention of one log: whole segments below the watermark go by age and by size. */
import { type Offset, offset } from '../../proto/model/offset.ts';
import { type RetainedSegment, retentionStart } from './core/retention-policy.ts';
import { noteFiles } from './log-checkpoint.ts';
import type { LogConfig } from './log-config.ts';
import type { LogContext } from './log-context.ts';
import { deleteBelow } from './log-cut.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import { newestRecordTime } from './log-timestamps.ts';
import type { SegmentSet } from './segment-set.ts';

/** What is known of a log without opening a file. */
export interface RetentionHint {
  readonly bytes: number;
  readonly oldestTimestamp: number;
}

/**
 * False if nothing can be due: so an idle log is not opened for it. Without a timestamp its age is not
 * known, as after a crash before its first checkpoint: it is opened, and known from then on.
 */
export function mayExpire(config: LogConfig, hint: RetentionHint, nowMs: number): boolean {
  if (config.retentionBytes >= 0 && hint.bytes > config.retentionBytes) return true;
  if (config.retentionMs < 0 || hint.bytes === 0) return false;
  return hint.oldestTimestamp < 0 || nowMs - hint.oldestTimestamp > config.retentionMs;
}

/** Applies the topic's retention; resolves to the log start. An operation of the log. */
export async function retainLog(life: LogLifecycle, nowMs: number): Promise<Offset> {
  const { state, config, context } = life;
  const segments = await life.lookAt();
  const retained = await describe(context, segments, { config, nowMs });
  const start = retentionStart(config, {
    segments: retained,
    highWatermark: context.rules.deletesBelowWatermark ? state.highWatermark : state.logEndOffset,
    logStartOffset: state.logStartOffset,
    nowMs,
  });
  if (start <= state.logStartOffset) {
    const { bytes, oldestTimestamp } = state;
    noteFiles(state, segments);
    const isNews = state.bytes !== bytes || state.oldestTimestamp !== oldestTimestamp;
    if (isNews) life.changed();
  }
  // Also where the start stays: an earlier try may have left files below it.
  return deleteBelow(life, offset(start));
}

/** Timestamps are looked up from the oldest segment on, until one is young enough. */
async function describe(
  { fs }: LogContext,
  segments: SegmentSet,
  { config, nowMs }: { readonly config: LogConfig; readonly nowMs: number },
): Promise<RetainedSegment[]> {
  const described: RetainedSegment[] = [];
  let isYoung = config.retentionMs < 0;
  for (const segment of segments.all()) {
    const largestTimestamp = isYoung
      ? nowMs
      : await newestRecordTime(fs, segments, { segment, nowMs });
    if (nowMs - largestTimestamp <= config.retentionMs) isYoung = true;
    const { baseOffset, endOffset, bytes } = segment;
    described.push({ baseOffset, endOffset, bytes, largestTimestamp });
  }
  return described;
}
