/** Gathers what the core needs to plan one pass over a log. */
import type { LogLifecycle } from '../log-lifecycle.ts';
import { newestRecordTime } from '../log-timestamps.ts';
import type { SealedSegment } from '../segment.ts';
import type { SegmentSet } from '../segment-set.ts';
import { progressOf } from './compaction-progress.ts';
import { type CompactionPlan, planCompaction, retentionPeriod } from './core/compaction-plan.ts';

export interface PassPlan extends CompactionPlan {
  /** Of each sealed segment, by its base offset. */
  readonly periods: ReadonlyMap<number, number>;
}

/** Undefined: nothing is due. */
export async function planPass(
  life: LogLifecycle,
  segments: SegmentSet,
  request: { readonly highWatermark: number; readonly mayDropTombstones: boolean },
): Promise<PassPlan | undefined> {
  const { config, state, context } = life;
  const { compaction } = config;
  if (compaction === undefined || life.isClosed) return undefined;
  const sealed = sealedOf(segments);
  if (sealed.length === 0) return undefined;
  if (state.recoveryPoint.segmentBase < segments.active.baseOffset) {
    await life.checkpoint({ unflushedBytesMax: 0 });
  }
  const { cleanedTo, nextHorizonMs } = progressOf(life);
  const nowMs = context.expiryTime();
  const described = [];
  for (const segment of sealed) {
    const look = () => newestRecordTime(context.fs, segments, { segment, nowMs });
    described.push({ ...segment, largestTimestamp: await segments.retryIfSwapped(look) });
  }
  const plan = planCompaction(
    { ...compaction, segmentBytes: config.segmentBytes },
    {
      segments: described,
      highWatermark: context.rules.compactsBelowWatermark
        ? Math.min(state.highWatermark, request.highWatermark)
        : state.logEndOffset,
      flushedTo: state.recoveryPoint.segmentBase,
      cleanedTo,
      nextHorizonMs,
      mayDropTombstones: request.mayDropTombstones,
      nowMs,
    },
  );
  const periods = new Map(
    described.map((one) => [one.baseOffset, retentionPeriod(one, config.retentionMs)]),
  );
  return plan && { ...plan, periods };
}

export function sealedOf(segments: SegmentSet): readonly SealedSegment[] {
  return segments.all().filter((segment) => segment.kind === 'sealed');
}
