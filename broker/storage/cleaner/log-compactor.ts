/**
 * Compacts the sealed segments below a log's last stable offset, like Kafka's LogCleaner.
 *
 * A pass maps the keys of the dirty section to their latest offsets, as far as memory allows. It
 * then rewrites the segments in groups, oldest first, and swaps each group in once it is flushed.
 * An interrupted pass leaves a valid log, and the next one starts from the last cleaner checkpoint.
 *
 * Scanning and rewriting run outside the log's operation queue, so truncation and deletion do not
 * wait for a pass. A pass gives up if it finds that its segments have changed.
 */

import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import {
  type CompactionPlan,
  groupSegments,
  planCompaction,
  retentionPeriod,
} from '../core/compaction-policy.ts';
import type { QueueHold } from '../core/log-policies.ts';
import { unpackProducers } from '../core/packed-producers.ts';
import { FileSystemError } from '../disk/file-system.ts';
import type { PartitionLog } from '../log/partition-log.ts';
import { replayProducers } from '../log/producer-replay.ts';
import type { LogContext } from '../log-context.ts';
import type { CleanerCheckpoint } from '../log-metadata.ts';
import { LogChanges } from '../log-store.ts';
import { type SealedSegment, sumBytes } from '../segment/segment.ts';
import { segmentFileName, swapFileName } from '../segment/segment-files.ts';
import { newestRecordTime } from '../segment/segment-lookup.ts';
import { unreadableReason } from '../segment/segment-scan.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import { failedBeforeSwap, swapIn } from '../segment/segment-swap.ts';
import { BatchCodec } from './batch-codec.ts';
import { type CompactionPass, earlierHorizon } from './batch-filter.ts';
import { CompactionDeadlines } from './compaction-deadlines.ts';
import { type GroupResult, rewriteGroup } from './group-rewrite.ts';
import { buildOffsetMap, createOffsetMap } from './offset-map-builder.ts';

export interface CompactionRequest {
  /** Limits the bytes read and written per second. Closing it stops the compaction. */
  readonly throttle: TokenBucket;
  /** Memory for the offset map of one pass. */
  readonly maxMapBytes: number;
  /** True if every replica has the tombstones and markers below the current high watermark. */
  readonly mayDropTombstones: boolean;
  readonly hold?: QueueHold | undefined;
}

export interface CompactionReport {
  /**
   * - `partial`: the keys did not all fit in the map, so another pass is due.
   * - `changed`: segments were truncated or deleted meanwhile, or compaction was turned off.
   */
  readonly kind:
    | 'nothing-due'
    | 'done'
    | 'partial'
    | 'stopped'
    | 'no-space'
    | 'changed'
    | 'damaged';
  readonly bytesBefore: number;
  readonly bytesAfter: number;
  readonly recordsDropped: number;
  readonly damage: { readonly path: string; readonly reason: string } | undefined;
}

type Outcome = CompactionReport['kind'];

interface Progress extends CleanerCheckpoint {
  /** The last offset of the last batch that could not be decoded or rewritten, or -1. */
  readonly stuckAt: number;
}

interface PassPlan extends CompactionPlan {
  /** The retention period of each sealed segment, by base offset. */
  readonly periods: ReadonlyMap<number, number>;
}

const neverCleaned: CleanerCheckpoint = { cleanedTo: 0, cleanBytes: 0, nextHorizonMs: -1 };

export class LogCompactor {
  readonly #context: LogContext;
  readonly #progress: ProgressTracker;

  constructor(context: LogContext) {
    this.#context = context;
    this.#progress = new ProgressTracker(context);
  }

  /** Returns false if no pass can be due. Does not load the log. */
  mayCompact(log: PartitionLog, mayDropTombstones: boolean): boolean {
    const { compaction } = log.metadata.config;
    if (compaction === undefined) return false;
    const { cleanedTo, cleanBytes, nextHorizonMs } = this.#progress.get(log);
    const dirtyFrom = Math.max(cleanedTo, log.logStartOffset);
    if (this.#progress.deadlines.mayBeOverdue(log, dirtyFrom)) return true;
    const tombstonesAreDue =
      mayDropTombstones && nextHorizonMs >= 0 && nextHorizonMs <= this.#context.expiryTime();
    const hasDirtySegment = log.files.activeSegmentBase > dirtyFrom;
    const mayBeDirtyEnough =
      this.#progress.unfinished.has(log) ||
      log.files.bytes - cleanBytes >= compaction.minDirtyRatio * log.files.bytes;
    return tombstonesAreDue || (hasDirtySegment && mayBeDirtyEnough);
  }

  dirtyBytes(log: PartitionLog): number {
    return Math.max(0, log.files.bytes - this.#progress.get(log).cleanBytes);
  }

  /** Runs one pass, if one is due. */
  compact(log: PartitionLog, request: CompactionRequest): Promise<CompactionReport> {
    return new Compaction(this.#context, this.#progress, log, request).run();
  }
}

/**
 * Tracks where each log's next pass starts, and what makes it due early.
 *
 * A batch that cannot be decoded or rewritten may hold any key. While a log has one, its cleaner
 * checkpoint stays put, since tombstones are dropped only below the checkpoint. Further progress is
 * kept in memory, so the next process, which may have the missing codec, tries that batch again.
 */
class ProgressTracker {
  readonly deadlines: CompactionDeadlines;
  /** The logs whose last pass had more keys than fit in its map. */
  readonly unfinished = new WeakSet<PartitionLog>();
  readonly #context: LogContext;
  readonly #unsaved = new WeakMap<PartitionLog, Progress & { readonly generation: number }>();

  constructor(context: LogContext) {
    this.#context = context;
    this.deadlines = new CompactionDeadlines(context);
  }

  get(log: PartitionLog): Progress {
    const unsaved = this.#unsaved.get(log);
    // A truncation or deletion may have removed the stuck batch.
    if (unsaved?.generation === log.files.generation && unsaved.stuckAt >= log.logStartOffset)
      return unsaved;
    return { ...(this.#context.store.cleanerCheckpoint(log.key) ?? neverCleaned), stuckAt: -1 };
  }

  /** Records a finished pass. Must run inside an operation of the log. */
  async advance(
    log: PartitionLog,
    before: Progress,
    after: Progress,
    clean: readonly SealedSegment[],
  ): Promise<void> {
    if (before.stuckAt < 0 && after.stuckAt < log.logStartOffset) {
      // A segment that was already clean may come from a swap that a crashed process never synced.
      await this.#context.fs.syncDirectory(log.files.folder);
      const changes = new LogChanges().cleanerCheckpoint(log.key, after);
      changes.segmentSizes(log.key, { from: 0, to: after.cleanedTo }, clean);
      await log.metadata.save(log.transactions.removeAbortsBelow(changes, after.cleanedTo));
      return;
    }
    const stuckAt = Math.max(before.stuckAt, after.stuckAt);
    const { generation } = log.files;
    this.#unsaved.set(log, { ...neverCleaned, cleanedTo: after.cleanedTo, stuckAt, generation });
  }
}

/** One pass over a log. */
class Compaction {
  readonly #context: LogContext;
  readonly #progress: ProgressTracker;
  readonly #log: PartitionLog;
  readonly #request: CompactionRequest;
  /** As of the request, because its `mayDropTombstones` says nothing about later offsets. */
  readonly #highWatermark: number;
  readonly #stats = { bytesBefore: 0, bytesAfter: 0, recordsDropped: 0 };
  #damage: CompactionReport['damage'];
  /** The log's generation when the pass started. */
  readonly #generation: number;

  constructor(
    context: LogContext,
    progress: ProgressTracker,
    log: PartitionLog,
    request: CompactionRequest,
  ) {
    this.#context = context;
    this.#progress = progress;
    this.#log = log;
    this.#request = request;
    this.#highWatermark = log.highWatermark;
    this.#generation = log.files.generation;
  }

  async run(): Promise<CompactionReport> {
    const log = this.#log;
    let kind = await this.#runPass().catch((error: unknown) => this.#classifyError(error));
    if (kind === 'partial') this.#progress.unfinished.add(log);
    if (kind === 'done' || kind === 'nothing-due') this.#progress.unfinished.delete(log);
    // A file truncated during the scan looks corrupt too. The next pass will find real corruption.
    const wasTruncated = log.truncation.isRunning || log.files.generation !== this.#generation;
    if (kind === 'damaged' && wasTruncated) {
      kind = 'changed';
      this.#damage = undefined;
    }
    // Let the checkpointer unload the log again.
    if (!log.isClosed) log.metadata.markChanged();
    return { kind, ...this.#stats, damage: this.#damage };
  }

  async #runPass(): Promise<Outcome> {
    const { handles, clock, store } = this.#context;
    const { throttle, maxMapBytes, mayDropTombstones } = this.#request;
    const log = this.#log;
    const dirtyFrom = Math.max(this.#progress.get(log).cleanedTo, log.logStartOffset);
    const isOverdue = await this.#progress.deadlines.rollIfOverdue(log, dirtyFrom);
    const segments = await log.files.load();
    const plan = throttle.isClosed ? undefined : await this.#plan(segments, isOverdue);
    if (plan === undefined) return 'nothing-due';
    // Save the high watermark before dropping records. It is the only way to tell that a later
    // truncation removes the records that superseded them.
    await log.metadata.save();
    // Select by offset, since the oldest segments may have been deleted during planning.
    const sealed = segments.sealed().filter(({ endOffset }) => endOffset <= plan.end);
    const checkpoint = store.cleanerCheckpoint(log.key);
    const before = this.#progress.get(log);
    const from = Math.max(before.cleanedTo, sealed[0]?.baseOffset ?? 0);
    const map = createOffsetMap({ maxBytes: maxMapBytes, maxKeys: plan.end - from });
    const options = { handles, clock, throttle };
    const codec = new BatchCodec(this.#context.inspector, log.files.folder);
    const aborted = log.transactions.abortedBetween(0, plan.end);
    const built = await buildOffsetMap(map, { segments: sealed, from, aborted, codec }, options);
    if (built.kind === 'stopped') return 'stopped';
    if (built.kind === 'damaged') return this.#reportDamage(built.path, built.reason);

    const { compaction } = log.metadata.config;
    if (compaction === undefined) return 'changed';
    const pass: CompactionPass = {
      codec,
      map,
      mapEnd: Math.max(built.mapEnd, from),
      nowMs: this.#context.expiryTime(),
      dropTombstonesBelow: mayDropTombstones ? (checkpoint?.cleanedTo ?? 0) : 0,
      deleteRetentionMs: compaction.deleteRetentionMs,
      remembered: await this.#findRememberedBatches(segments, plan.end),
      aborted,
      stuckAt: -1,
    };
    // Skip the segments deleted meanwhile, or retention would end every long pass at its first group.
    const covered = sealed.filter(
      ({ baseOffset, endOffset }) => baseOffset < pass.mapEnd && endOffset > log.logStartOffset,
    );
    return this.#rewrite(covered, plan, pass, before);
  }

  async #plan(segments: SegmentSet, isOverdue: boolean): Promise<PassPlan | undefined> {
    const { fs } = this.#context;
    const log = this.#log;
    const { compaction, segmentBytes, retentionMs } = log.metadata.config;
    const sealed = segments.sealed();
    if (compaction === undefined || log.isClosed || sealed.length === 0) return undefined;
    if (log.metadata.checkpointEnd.segmentBase < segments.active.baseOffset)
      await log.checkpoints.flush();
    const { cleanedTo, nextHorizonMs } = this.#progress.get(log);
    const nowMs = this.#context.expiryTime();
    const described = [];
    for (const segment of sealed) {
      const lookup = () => newestRecordTime(fs, segments, segment, nowMs);
      described.push({ ...segment, largestTimestamp: await segments.retryIfSwapped(lookup) });
    }
    const plan = planCompaction(
      { ...compaction, segmentBytes },
      {
        segments: described,
        highWatermark: Math.min(log.transactions.lastStableOffset ?? 0, this.#highWatermark),
        flushedTo: log.metadata.checkpointEnd.segmentBase,
        cleanedTo,
        nextHorizonMs,
        // People rely on max.compaction.lag.ms to erase data, so no queue may delay it.
        hold: isOverdue ? undefined : this.#request.hold,
        ignoresDirtyRatio: isOverdue || this.#progress.unfinished.has(log),
        mayDropTombstones: this.#request.mayDropTombstones,
        nowMs,
      },
    );
    const periods = new Map(
      described.map((segment) => [segment.baseOffset, retentionPeriod(segment, retentionMs)]),
    );
    return plan && { ...plan, periods };
  }

  /**
   * Returns the base offsets of the batches in the producer state at `end`, or at a snapshot
   * between there and the high watermark. Their headers must survive for replay to work
   * (rule producer-state-follows-log).
   */
  async #findRememberedBatches(segments: SegmentSet, end: number): Promise<ReadonlySet<number>> {
    const context = this.#context;
    const { key, metadata } = this.#log;
    const { config, highWatermark, hasTransactions } = metadata;
    const from = context.store.snapshotEnds(key).find((at) => at >= end && at <= highWatermark);
    const snapshot = from === undefined ? undefined : context.store.producersAt(key, from);
    const producers =
      snapshot !== undefined && snapshot.endOffset >= end
        ? context.producers.restore(config, snapshot)
        : await this.#log.operations.run(() =>
            replayProducers(context, {
              key,
              segments,
              config,
              end,
              hasTransactions,
              failIfUnreadable: true,
            }),
          );
    const remembered = new Set<number>();
    let count = 0;
    for (const { batches } of unpackProducers(producers.snapshot(end).producers)) {
      for (const { baseOffset } of batches) remembered.add(baseOffset);
      if (++count % 1_024 === 0) await context.producers.turn();
    }
    return remembered;
  }

  async #rewrite(
    covered: readonly SealedSegment[],
    plan: PassPlan,
    pass: CompactionPass,
    before: Progress,
  ): Promise<Outcome> {
    const log = this.#log;
    const { folder } = log.files;
    const { throttle } = this.#request;
    const sized = covered.map(({ baseOffset, bytes }) => ({
      bytes,
      period: plan.periods.get(baseOffset),
    }));
    let nextHorizonMs = -1;
    for (const [from, to] of groupSegments(sized, log.metadata.config.segmentBytes)) {
      const segments = covered.slice(from, to);
      const result = await rewriteGroup(this.#context, { folder, segments, pass, throttle });
      if (result.kind === 'damaged') return this.#reportDamage(result.path, result.reason);
      if (result.kind !== 'written' && result.kind !== 'unchanged') return result.kind;
      const isWritten = result.kind === 'written';
      if (isWritten && !(await this.#swap(segments, result))) return 'changed';
      this.#stats.bytesBefore += sumBytes(segments);
      this.#stats.bytesAfter += isWritten ? result.bytes : sumBytes(segments);
      this.#stats.recordsDropped += isWritten ? result.dropped : 0;
      nextHorizonMs = earlierHorizon(nextHorizonMs, result.nextHorizonMs);
    }
    // Tombstones above a stuck batch cannot be dropped, so they must not trigger another pass.
    if (pass.stuckAt >= 0) nextHorizonMs = -1;
    return log.operations.run(async () => {
      if (this.#isStale || log.highWatermark < pass.mapEnd) return 'changed';
      const segments = await log.files.load();
      const last = segments.floor(pass.mapEnd - 1);
      if (last?.kind !== 'sealed' || last.endOffset !== covered.at(-1)?.endOffset) return 'changed';
      const clean = segments.sealed().filter(({ endOffset }) => endOffset <= pass.mapEnd);
      const cleanBytes = sumBytes(clean);
      const after = { cleanedTo: pass.mapEnd, cleanBytes, nextHorizonMs, stuckAt: pass.stuckAt };
      await this.#progress.advance(log, before, after, clean);
      return pass.mapEnd < plan.end ? 'partial' : 'done';
    });
  }

  /** Installs a rewritten group. If the log has changed, deletes the file and returns false. */
  async #swap(
    old: readonly SealedSegment[],
    { file, bytes, index }: Extract<GroupResult, { kind: 'written' }>,
  ): Promise<boolean> {
    const { fs, handles } = this.#context;
    const log = this.#log;
    const { folder } = log.files;
    const { baseOffset, endOffset } = file;
    const path = `${folder}/${segmentFileName(baseOffset)}`;
    const compacted: SealedSegment = { kind: 'sealed', baseOffset, endOffset, bytes, path, index };
    const isSwapped = await log.operations.run(async () => {
      // A user who has just turned compaction off expects to keep the remaining records.
      if (this.#isStale || log.metadata.config.compaction === undefined) return false;
      // A file that grows, as one does by a merge, must not be taken for an old copy.
      if (bytes > (old[0]?.bytes ?? 0))
        await log.metadata.save(
          new LogChanges().segmentSizes(log.key, { from: baseOffset, to: baseOffset + 1 }),
        );
      return log.rewriter.swapSegments(old, compacted, () =>
        swapIn({ fs, handles, folder }, file, old.length),
      );
    });
    if (!isSwapped) await fs.remove(`${folder}/${swapFileName(file)}`).catch(() => undefined);
    return isSwapped;
  }

  /** After a truncation, segments of the same offsets and size may hold new, unflushed records. */
  get #isStale(): boolean {
    return this.#log.isClosed || this.#log.files.generation !== this.#generation;
  }

  /**
   * A missing segment was deleted or truncated meanwhile, and an unreadable one is left to the
   * scrubber. An error that changed nothing fails only this pass. Other disk errors are fatal.
   */
  #classifyError(error: unknown): Outcome {
    if (!(error instanceof FileSystemError)) throw error;
    if (error.isMissing) return 'changed';
    if (error.isUnreadable) return this.#reportDamage(error.path, unreadableReason);
    if (!failedBeforeSwap(error)) this.#context.onFatal(error);
    else if (error.isFull) return 'no-space';
    throw error;
  }

  #reportDamage(path: string, reason: string): Outcome {
    this.#damage = { path, reason };
    return 'damaged';
  }
}
