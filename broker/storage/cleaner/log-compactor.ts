/**
 * Compacts one log: passes over its sealed segments below the watermark, each with as many keys as
 * the memory allows, until all that was dirty is clean or it is told to stop.
 *
 * A pass reads the keys of the dirty part, then writes the segments anew, oldest first, and exchanges
 * each group as soon as it is flushed. What a stop or a crash leaves is a valid log in which some
 * segments are done; the next pass begins where the last one that was recorded ended.
 *
 * Reading and writing happen beside everything else. Only the exchange is an operation of the log, so
 * a cut or a deletion never waits for a pass, and a pass that finds its segments gone gives up.
 */
import { FileSystemError } from '../../../proto/runtime/file-system.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { LogLifecycle } from '../log-lifecycle.ts';
import { type SealedSegment, segmentFileName } from '../segment.ts';
import { unreadableReason } from '../segment-scan.ts';
import type { CompactionPass } from './batch-filter.ts';
import type { CompactionProgress } from './compaction-mark.ts';
import { type CompactedLog, progressOf, recordProgress } from './compaction-progress.ts';
import { groupSegments } from './core/compaction-plan.ts';
import { OffsetMap } from './core/offset-map.ts';
import { type GroupResult, rewriteGroup } from './group-rewrite.ts';
import { buildOffsetMap } from './map-builder.ts';
import { type PassPlan, planPass, sealedOf } from './pass-plan.ts';
import { rememberedBatches } from './remembered-batches.ts';
import { failedBeforeSwap, swapIn } from './segment-swap.ts';
import { swapFileName } from './swap-names.ts';

/** What a pass may use and do. */
export interface CompactionRequest {
  readonly throttle: TokenBucket;
  /** Memory for the keys of one pass. */
  readonly maxMapBytes: number;
  /** Marks of deleted keys may go: every replica has them. */
  readonly mayDropTombstones: boolean;
}

/** A request, and the watermark at which it was made: what it says of marks holds for no later one. */
interface BoundedRequest extends CompactionRequest {
  readonly highWatermark: number;
}

/** How it ended. */
export interface CompactionReport {
  /** `changed`: the segments were cut or deleted meanwhile, or the topic is compacted no longer. */
  readonly kind: 'nothing-due' | 'done' | 'stopped' | 'no-space' | 'changed' | 'damaged';
  readonly passes: number;
  readonly bytesBefore: number;
  readonly bytesAfter: number;
  readonly recordsDropped: number;
  /** Where and why, if damaged. */
  readonly damage: { readonly path: string; readonly reason: string } | undefined;
}

interface Sheet {
  passes: number;
  bytesBefore: number;
  bytesAfter: number;
  recordsDropped: number;
  damage: CompactionReport['damage'];
}

type Ending = CompactionReport['kind'];

/** False if nothing can be due: so an idle log is not opened for it. */
export function mayCompact(
  life: CompactedLog & Pick<LogLifecycle, 'config' | 'bytes' | 'loadedSegments'>,
  mayDropTombstones: boolean,
): boolean {
  const { config, state, context } = life;
  if (config.compaction === undefined) return false;
  const mark = progressOf(life);
  const cleanedTo = Math.max(mark.cleanedTo, state.logStartOffset);
  const activeBase = life.loadedSegments?.active.baseOffset ?? state.recoveryPoint.segmentBase;
  const dirtyBytes = life.bytes - mark.cleanBytes;
  const tombstonesAreDue =
    mayDropTombstones && mark.nextHorizonMs >= 0 && mark.nextHorizonMs <= context.expiryTime();
  const mayBeDirty = dirtyBytes >= config.compaction.minDirtyRatio * life.bytes;
  return tombstonesAreDue || (activeBase > cleanedTo && mayBeDirty);
}

/** Compacts the log if it is due. */
export async function compactLog(
  life: LogLifecycle,
  request: CompactionRequest,
): Promise<CompactionReport> {
  const sheet: Sheet = {
    passes: 0,
    bytesBefore: 0,
    bytesAfter: 0,
    recordsDropped: 0,
    damage: undefined,
  };
  let bounded = { ...request, highWatermark: life.state.highWatermark };
  let kind: Ending = 'nothing-due';
  for (;;) {
    const { cuts } = life;
    const ending = await onePass(life, bounded, sheet).catch((error: unknown) =>
      endingOf(life, sheet, error),
    );
    if (ending === 'nothing-due') break;
    kind = ending;
    // A file that is cut while it is read ends early too. What is really bad, the next pass meets.
    if (ending === 'damaged' && (life.isCutting || life.cuts !== cuts)) {
      kind = 'changed';
      sheet.damage = undefined;
    }
    if (ending !== 'done') break;
    // A replica that was added since the request may have copied what this pass removed, and needs the marks.
    bounded = { ...bounded, mayDropTombstones: false };
  }
  // A log that was opened for this becomes idle again like any other.
  if (!life.isClosed) life.changed();
  return { kind, ...sheet };
}

/**
 * A segment that is gone was deleted or cut meanwhile; what cannot be read is for the search for damage.
 * What was refused and has changed nothing fails this pass alone. Any other failure of the disk is fatal.
 */
function endingOf(life: LogLifecycle, sheet: Sheet, error: unknown): Ending {
  if (!(error instanceof FileSystemError)) throw error;
  if (error.isMissing) return 'changed';
  if (error.isUnreadable) {
    sheet.damage = { path: error.path, reason: unreadableReason };
    return 'damaged';
  }
  if (!failedBeforeSwap(error)) life.context.onFatal(error);
  else if (error.isFull) return 'no-space';
  throw error;
}

/** One pass; `done` if it was recorded, and there may be more to do. */
async function onePass(life: LogLifecycle, request: BoundedRequest, sheet: Sheet): Promise<Ending> {
  const { context, cuts } = life;
  const segments = await life.segments();
  const planned = request.throttle.isClosed ? undefined : await planPass(life, segments, request);
  if (planned === undefined) return 'nothing-due';
  // The watermark is durable before a record goes: only by it is a cut known to take away what replaced one.
  await life.saveRecord();
  // By offset: segments may have gone from the beginning while the plan was made.
  const sealed = sealedOf(segments).filter(({ endOffset }) => endOffset <= planned.end);
  const mark = context.store.cleanerCheckpoint(life.key);
  const before = progressOf(life);
  const from = Math.max(before.cleanedTo, sealed[0]?.baseOffset ?? 0);
  const map = new OffsetMap(request.maxMapBytes);
  const options = {
    handles: context.handles,
    clock: context.clock,
    throttle: request.throttle,
    loadCodecs: true,
  };
  const built = await buildOffsetMap(map, { segments: sealed, from }, options);
  if (built.kind === 'stopped') return 'stopped';
  if (built.kind === 'damaged') {
    sheet.damage = { path: built.path, reason: built.reason };
    return 'damaged';
  }
  const { compaction } = life.config;
  if (compaction === undefined) return 'changed';
  const pass: CompactionPass = {
    map,
    mapEnd: Math.max(built.mapEnd, from),
    nowMs: context.expiryTime(),
    dropTombstonesBelow: request.mayDropTombstones ? (mark?.cleanedTo ?? 0) : 0,
    deleteRetentionMs: compaction.deleteRetentionMs,
    remembered: await rememberedBatches(life, segments, planned.end),
    stuckAt: -1,
  };
  return rewriteAll(life, request, { sealed, planned, before, pass, sheet, cuts });
}

async function rewriteAll(
  life: LogLifecycle,
  request: CompactionRequest,
  work: {
    readonly sealed: readonly SealedSegment[];
    readonly planned: PassPlan;
    readonly before: CompactionProgress;
    readonly pass: CompactionPass;
    readonly sheet: Sheet;
    /** Of the log when the pass began. */
    readonly cuts: number;
  },
): Promise<Ending> {
  const { sealed, planned, before, pass, sheet, cuts } = work;
  const touched = sealed.filter((segment) => segment.baseOffset < pass.mapEnd);
  const sized = touched.map(({ baseOffset, bytes }) => ({
    bytes,
    period: planned.periods.get(baseOffset),
  }));
  let nextHorizonMs = -1;
  for (const [from, to] of groupSegments(sized, life.config.segmentBytes)) {
    const group = touched.slice(from, to);
    const bytes = group.reduce((sum, segment) => sum + segment.bytes, 0);
    const { folder } = life;
    const result = await rewriteGroup(life.context, {
      folder,
      segments: group,
      pass,
      throttle: request.throttle,
    });
    const ending = await finishGroup(life, { group, cuts }, result);
    if (ending !== 'done') {
      if (result.kind === 'damaged') sheet.damage = { path: result.path, reason: result.reason };
      return ending;
    }
    const isWritten = result.kind === 'written';
    sheet.bytesBefore += bytes;
    sheet.bytesAfter += isWritten ? result.bytes : bytes;
    sheet.recordsDropped += isWritten ? result.dropped : 0;
    const horizon = isWritten || result.kind === 'same' ? result.nextHorizonMs : -1;
    if (horizon >= 0) {
      nextHorizonMs = nextHorizonMs < 0 ? horizon : Math.min(nextHorizonMs, horizon);
    }
  }
  // Marks above a batch that had to stay do not go before there is something else to do.
  if (pass.stuckAt >= 0) nextHorizonMs = -1;
  await life.operation(async () => {
    if (life.isClosed || life.isAbandoned || life.cuts !== cuts) return;
    if (life.state.highWatermark < pass.mapEnd) return;
    // A cut that came between has taken back what this pass would record.
    const segments = await life.segments();
    const last = segments.floor(pass.mapEnd - 1);
    if (last?.kind !== 'sealed' || last.endOffset !== touched.at(-1)?.endOffset) return;
    const clean = sealedOf(segments).filter((segment) => segment.baseOffset < pass.mapEnd);
    const cleanBytes = clean.reduce((sum, { bytes }) => sum + bytes, 0);
    const after = { cleanedTo: pass.mapEnd, cleanBytes, nextHorizonMs, stuckAt: pass.stuckAt };
    await recordProgress(life, before, after);
  });
  sheet.passes++;
  return 'done';
}

async function finishGroup(
  life: LogLifecycle,
  written: { readonly group: readonly SealedSegment[]; readonly cuts: number },
  result: GroupResult,
): Promise<Ending> {
  const { group, cuts } = written;
  if (result.kind === 'same') return 'done';
  if (result.kind !== 'written') return result.kind;
  const { fs, handles } = life.context;
  const { file, bytes, index } = result;
  const { baseOffset, endOffset } = file;
  const path = `${life.folder}/${segmentFileName(baseOffset)}`;
  const by: SealedSegment = { kind: 'sealed', baseOffset, endOffset, bytes, path, index };
  const isDone = await life.operation(async () => {
    // What has come after a cut may look the same from outside, and need not be flushed either.
    if (life.isAbandoned || life.isClosed || life.cuts !== cuts) return false;
    // Whoever turns compaction off wants to keep what is left.
    if (life.config.compaction === undefined) return false;
    const segments = await life.segments();
    const done = await segments.swap(group, by, () =>
      swapIn({ fs, handles, folder: life.folder }, file, group.length),
    );
    if (!done) return false;
    life.state.bytes = segments.bytes;
    // Who took a replaced record from memory may go on in the files, where the mark that deleted it is gone by then.
    life.tail.dropBelow(endOffset);
    return true;
  });
  if (isDone) return 'done';
  await fs.remove(`${life.folder}/${swapFileName(file)}`).catch(() => undefined);
  return 'changed';
}
