/**
 * The log of one partition replica.
 *
 * `append` accepts batches synchronously. They are written and flushed in the background, and the
 * listener is notified once they are stored. Only stored batches count for acks and for the high
 * watermark.
 *
 * An idle log is unloaded: it has no open file, index or timer. The first append or read loads it,
 * and the `Checkpointer` unloads it again. Checkpoints, truncations and deletions are *operations*,
 * which run one at a time in call order.
 *
 * Invariants:
 * - logStartOffset <= highWatermark <= logEndOffset, and checkpointEnd <= logEndOffset.
 * - The active flag is durable before anything above the checkpoint end counts as stored, so crash
 *   recovery can skip the logs that do not have it.
 */

import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { isMarkerBatch } from '../../../proto/records/control-batch.ts';
import type { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { type DamagedRange, describeOffsets } from '../core/damaged-ranges.ts';
import {
  beginEpoch,
  type EpochHistory,
  latestEpoch,
  trimEpochs,
  truncateEpochs,
} from '../core/epoch-history.ts';
import { type QueueHold, retentionStart } from '../core/log-policies.ts';
import { noProducers } from '../core/packed-producers.ts';
import type {
  ProducerBatch,
  ProducerSnapshot,
  ProducerState,
  SequenceVerdict,
} from '../core/producer-state.ts';
import { FileSystemError } from '../disk/file-system.ts';
import type { LogConfig } from '../log-config.ts';
import { type LogContext, logFolderPath } from '../log-context.ts';
import type { LogDamage, LogMetadata, LogPosition } from '../log-metadata.ts';
import { LogChanges } from '../log-store.ts';
import {
  corruptionError,
  type LogBatch,
  type SealedSegment,
  sumBytes,
} from '../segment/segment.ts';
import { type LogBounds, trimFiles } from '../segment/segment-files.ts';
import {
  countBytesBetween,
  describeForRetention,
  findPosition,
  searchByTimestamp,
  type TimestampMatch,
} from '../segment/segment-lookup.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import { ignoreDamagedLog, LogFiles } from './log-files.ts';
import { emptyRead, type LogRead, type ReadRequest, readFromMemory } from './log-reader.ts';
import { LogTransactions } from './log-transactions.ts';
import { LogWriter } from './log-writer.ts';
import { replayProducers } from './producer-replay.ts';
import { LogTail } from './tail-cache.ts';
import type { WriteBacklog } from './write-backlog.ts';

type AppendRejection = 'DISK_FULL' | 'OVERLOADED' | 'STORAGE_ERROR' | 'CLOSED';

/** An append is all or nothing. */
export type AppendResult =
  | { readonly kind: 'accepted'; readonly logEndOffset: Offset }
  | { readonly kind: 'rejected'; readonly code: AppendRejection };

/** A write failed, and the accepted batches at or above `logEndOffset` were discarded. */
export interface LogFailure {
  readonly code: Extract<ErrorCode, 'DISK_FULL' | 'STORAGE_ERROR' | 'CORRUPT_LOG'>;
  readonly logEndOffset: Offset;
  readonly cause: unknown;
}

/** Receives a log's events synchronously. */
export interface LogListener {
  /** The stored end advanced, or moved back because of a truncation. */
  onStored(storedEnd: Offset): void;
  /** The replica must stop leading in its current epoch (rule truncate-by-epoch). */
  onFailure(failure: LogFailure): void;
  /** Producer state has been replayed, so the last stable offset is known again. */
  onProducersReplayed?(): void;
}

/**
 * - `minUnflushedBytes`: flush only if this many bytes lie above the checkpoint end. Does not wait
 *   for writes blocked by a full disk, because a deletion queued behind it may free the space.
 * - `'unload'`: flush everything, then unload the log unless more has been appended.
 */
export type CheckpointMode = { readonly minUnflushedBytes: number } | 'unload';

/** A repair's change to the files of a log. It does not move the log end. */
export interface FileChange {
  /** Asked once no other operation is running. */
  isWanted(): boolean;
  readonly apply: () => Promise<void>;
  /** The offsets of the segments that change. */
  readonly span?: { readonly baseOffset: Offset; readonly endOffset: Offset };
  /** Starts a new active segment first. */
  readonly seals?: boolean;
  /** Set if the segments come from a replica that was compacted differently. */
  readonly copied?:
    | { readonly hasTransactions: boolean; readonly origin: LogOrigin | undefined }
    | undefined;
}

/**
 * How a follower's records relate to the log of one epoch's leader (rule deleted-keys-stay-deleted).
 * - `copied`: they all came from that leader.
 * - `outdated`: the leader may have dropped a tombstone for one of them, so they must be replaced.
 */
export interface LogOrigin {
  readonly kind: 'copied' | 'outdated';
  readonly leaderEpoch: LeaderEpoch;
}

interface QueuedDeletion {
  to: Offset;
  readonly done: Promise<Offset>;
}

export class PartitionLog {
  readonly key: TopicIdPartition;
  readonly folder: string;
  readonly transactions: LogTransactions;
  /** The damage that could not be repaired, oldest first. Reads stop before it and resume after it. */
  damagedRanges: readonly DamagedRange[] = [];
  /** Not saved, and forgotten whenever the log may lose records. */
  origin: LogOrigin | undefined;
  readonly #context: LogContext;
  readonly #files: LogFiles;
  readonly #writer: LogWriter;
  readonly #tail: LogTail;
  readonly #scheduleCheckpoint: (log: PartitionLog) => void;
  #listener: LogListener | undefined;
  #config: LogConfig;
  /** The topic has changed to flush=os, and the saved metadata does not say so yet. */
  #isSwitchingToOsFlush = false;

  /** The live metadata, which `saveMetadata` persists. */
  readonly #metadata: { -readonly [Field in keyof LogMetadata]: LogMetadata[Field] };
  #logEndOffset: Offset;
  /** The stored end when the epoch was verified. Reset by a truncation. */
  #verifiedEnd = offset(0);
  /** Records below this offset were already in the log when the node started. */
  #recoveredEnd: Offset;
  /** Cached from the epoch history, because every appended batch is compared with it. */
  #latestEpoch: LeaderEpoch | undefined;
  /** Undefined while the log is unloaded, or while the state has to be replayed. */
  #producers: ProducerState | undefined;
  #isReplayingProducers = false;

  /** Resolves once the active flag is durable. Undefined while the flag is not set. */
  #activeFlag: Promise<void> | undefined;
  #hasChanged = false;
  #operations: Promise<unknown> = Promise.resolve();
  /** The last queued operation, if it is a deletion that has not started. */
  #queuedDeletion: QueuedDeletion | undefined;
  #generation = 0;
  #rewrites = 0;
  #isTruncating = false;
  /** A write failed, and memory does not match the files yet. Outlasts a failed truncation. */
  #needsRepair = false;
  #awaitsBatches: boolean;
  #isClosed = false;
  #isAbandoned = false;

  /** Use `LogDirectory.create` or `LogDirectory.get` to obtain a log. */
  constructor(
    context: LogContext,
    key: TopicIdPartition,
    metadata: LogMetadata,
    config: LogConfig,
    scheduleCheckpoint: (log: PartitionLog) => void,
  ) {
    this.key = key;
    this.folder = logFolderPath(context, key);
    this.#context = context;
    this.#config = config;
    this.#scheduleCheckpoint = scheduleCheckpoint;

    const end = metadata.checkpointEnd.offset;
    this.#logEndOffset = end;
    this.#recoveredEnd = end;
    // The saved high watermark and epochs may refer to batches that were lost in a crash before the
    // active flag was set.
    const highWatermark = lower(metadata.highWatermark, end);
    this.#metadata = { ...metadata, highWatermark, isTruncating: false, reliedOnPageCache: false };
    this.#setEpochs(metadata.epochs.filter((entry) => entry.startOffset <= end));
    const { damage } = metadata;
    this.#awaitsBatches = damage?.isRepairable ?? (damage !== undefined && damage.at < end);

    this.transactions = new LogTransactions(context.store, this, () => this.#loadForTransactions());
    this.#files = new LogFiles(context, this);
    this.#tail = new LogTail(context.tails);
    this.#writer = new LogWriter(context, this, this.#tail, {
      markActive: () => this.#markActive(),
      onStored: () => this.#notifyStored(),
      onFailure: (error, writtenEnd) => this.#fail(error, writtenEnd),
    });
  }

  // Offsets, epochs and settings

  get logStartOffset(): Offset {
    return this.#metadata.logStartOffset;
  }

  /** The exclusive end of the accepted batches. */
  get logEndOffset(): Offset {
    return this.#logEndOffset;
  }

  /** The exclusive end of the batches that are durable under the topic's flush policy. */
  get storedEnd(): Offset {
    return this.#writer.storedEnd;
  }

  get highWatermark(): Offset {
    return this.#metadata.highWatermark;
  }

  /** Whether the log has ever held a transactional batch. */
  get hasTransactions(): boolean {
    return this.#metadata.hasTransactions;
  }

  /** Everything below it is flushed to the segment files. */
  get checkpointEnd(): LogPosition {
    return this.#metadata.checkpointEnd;
  }

  get epochs(): EpochHistory {
    return this.#metadata.epochs;
  }

  /** The last epoch in the history, even if it has no records. Undefined for a new log. */
  get latestEpoch(): LeaderEpoch | undefined {
    return this.#latestEpoch;
  }

  get verifiedEpoch(): LeaderEpoch | undefined {
    const { verifiedEpoch } = this.#metadata;
    return verifiedEpoch < 0 ? undefined : leaderEpoch(verifiedEpoch);
  }

  /** Set while the log is known to have lost stored records, which makes the replica suspect. */
  get damage(): LogDamage | undefined {
    return this.#metadata.damage;
  }

  /** True until the log's batches from the damage on are known to be intact, or to be of no use. */
  get awaitsBatches(): boolean {
    return this.#awaitsBatches;
  }

  /** The total size of the segments. */
  get bytes(): number {
    return this.#files.loaded?.bytes ?? this.#metadata.bytes;
  }

  /** The largest timestamp in the oldest segment, or -1 if that is not known without reading it. */
  get oldestTimestamp(): number {
    return this.#files.loaded?.oldestTimestamp ?? this.#metadata.oldestTimestamp;
  }

  get config(): LogConfig {
    return this.#config;
  }

  /**
   * Applies new topic settings. A change to flush=os takes effect only once it is saved. After a
   * power loss the topic may be back at flush=ack, and only the saved metadata shows that stored
   * records may be missing.
   */
  configure(config: LogConfig): void {
    const isSwitching = this.isActive && this.#config.flush === 'ack' && config.flush === 'os';
    const interim: LogConfig = isSwitching ? { ...config, flush: 'ack' } : config;
    this.#isSwitchingToOsFlush = isSwitching;
    this.#config = interim;
    if (!isSwitching) return;
    const finishSwitch = (): void => {
      if (this.#config !== interim) return;
      this.#isSwitchingToOsFlush = false;
      this.#config = config;
    };
    // `saveMetadata` itself reports a failure as fatal.
    this.saveMetadata().then(finishSwitch, () => undefined);
  }

  setListener(listener: LogListener | undefined): void {
    this.#listener = listener;
  }

  /** Persisted with the next checkpoint, so the value may be lower after a crash. */
  setHighWatermark(to: Offset): void {
    if (to === this.#metadata.highWatermark) return;
    this.#metadata.highWatermark = to;
    if (this.hasTransactions) this.transactions.onHighWatermark();
    this.markChanged();
  }

  /** Durably starts an epoch at the log end. A leader awaits this before appending (rule epoch-before-append). */
  async beginEpoch(epoch: LeaderEpoch): Promise<void> {
    this.#setEpochs(beginEpoch(this.epochs, epoch, this.#logEndOffset));
    await this.saveMetadata();
  }

  /** Durably raises the verified epoch, or clears it if `epoch` is undefined. */
  async setVerifiedEpoch(epoch: LeaderEpoch | undefined): Promise<void> {
    if (epoch !== undefined && epoch <= this.#metadata.verifiedEpoch) return;
    this.#metadata.verifiedEpoch = epoch ?? -1;
    this.#verifiedEnd = epoch === undefined ? offset(0) : this.storedEnd;
    await this.saveMetadata();
  }

  /** Durably records that the log is corrupt from offset `at` on. */
  async markDamage(at: Offset, awaitsBatches = false): Promise<void> {
    // A log that has lost its end is not whole once its batches are repaired.
    const isRepairable = awaitsBatches && (this.damage === undefined || this.damage.isRepairable);
    const damage = { at, logEndBefore: this.#logEndOffset };
    this.#metadata.damage = isRepairable ? { ...damage, isRepairable } : damage;
    this.#awaitsBatches = awaitsBatches;
    this.origin = undefined;
    await this.saveMetadata();
  }

  /** Called once replication has restored the lost records. */
  async clearDamage(): Promise<void> {
    this.#metadata.damage = undefined;
    this.#awaitsBatches = false;
    await this.saveMetadata();
  }

  #setEpochs(epochs: EpochHistory): void {
    this.#metadata.epochs = epochs;
    this.#latestEpoch = latestEpoch(epochs);
  }

  // Appending

  /** Bytes held in memory until they are both written and stored. */
  get unstoredBytes(): number {
    return this.#writer.unstoredBytes;
  }

  /** The unstored bytes of all logs on this node. Appends are rejected at its limit. */
  get nodeBacklog(): Pick<WriteBacklog, 'isHalfUsed' | 'whenHalfFree'> {
    return this.#context.unstored;
  }

  /**
   * Checks an idempotent producer's batch for duplicates and gaps. The leader calls this before any
   * other check. Returns undefined while producer state is being rebuilt or read.
   */
  checkSequence(batch: ProducerBatch): SequenceVerdict | undefined {
    const producers = this.#readableProducers();
    if (producers?.saved.isReleased !== true) return producers?.check(batch);
    // The check may read the producers back into memory.
    const verdict = producers.check(batch);
    this.#context.producers.update(producers);
    return verdict;
  }

  /** Undefined while producer state is being rebuilt or read. */
  get producers(): Pick<ProducerState, 'epochOf' | 'describe' | 'snapshotBelow'> | undefined {
    this.#scheduleCheckpoint(this);
    return this.#readableProducers();
  }

  /** Whether a checkpoint would take a large snapshot. */
  get hasManyProducers(): boolean {
    return this.#producers !== undefined && this.#context.producers.isLarge(this.#producers);
  }

  /**
   * Gives an empty log that knows no producers the state of the batches before its start. Does nothing
   * for any other log, or if the snapshot ends at another offset.
   */
  seedProducers(snapshot: ProducerSnapshot): void {
    const { endOffset } = snapshot;
    const isEmpty = this.logStartOffset === endOffset && this.#logEndOffset === endOffset;
    if (!isEmpty || this.#isClosed || this.#loadProducers()?.isEmpty !== true) return;
    this.#setProducers(this.#context.producers.restore(this.#config, snapshot));
    this.markChanged();
    // `saveMetadata` itself reports a failure as fatal.
    this.saveMetadata(new LogChanges().producers(this.key, snapshot, endOffset)).catch(
      () => undefined,
    );
  }

  /**
   * Returns the code with which an append of this size would be rejected now, if any. Markers may use
   * the disk reserve, because an open transaction holds back the retention that would free space.
   */
  checkAppend(
    bytes: number,
    content: 'records' | 'markers' = 'records',
  ): AppendRejection | undefined {
    const code = this.#rejectionOf(bytes, content);
    return code ?? (this.#mustWaitForProducers ? 'OVERLOADED' : undefined);
  }

  /** Only slows down writers that ask. `append` ignores it, since a rejected append fails the replica. */
  get #mustWaitForProducers(): boolean {
    const state = this.#producers;
    if (state === undefined) return false;
    const { producers } = this.#context;
    const canSave = this.isActive || this.unstoredBytes > 0;
    return producers.mustWaitToRead(state) || (canSave && producers.mustWaitToSave(state));
  }

  #rejectionOf(bytes: number, content: 'records' | 'markers'): AppendRejection | undefined {
    if (this.#context.fatalError() !== undefined) return 'STORAGE_ERROR';
    if (this.#isClosed) return 'CLOSED';
    if (this.#loadProducers() === undefined || !this.#fitsBacklog(bytes)) return 'OVERLOADED';
    const { space } = this.#context;
    if (this.hasSpaceFor(bytes)) return undefined;
    if ((content === 'markers' || this.#config.mayUseReserve) && space.mayUseReserve(bytes))
      return undefined;
    space.onAppendRejected(bytes);
    return 'DISK_FULL';
  }

  /** Whether `bytes` fit on the disk without using its reserve. */
  hasSpaceFor(bytes: number): boolean {
    return this.#context.space.hasSpace(bytes);
  }

  /** Whether `bytes` fit the limits of the backlog and of producer state. */
  hasCapacityFor(bytes: number): boolean {
    return this.#fitsBacklog(bytes) && !this.#mustWaitForProducers;
  }

  /** A log with no backlog may exceed the per-log limit. */
  #fitsBacklog(bytes: number): boolean {
    const { limits, unstored } = this.#context;
    const { unstoredBytes } = this;
    const isWithinLimit = unstoredBytes + bytes <= limits.maxUnstoredBytesPerLog;
    return (isWithinLimit || unstoredBytes === 0) && unstored.hasCapacity(bytes);
  }

  /** Appends one batch per buffer. The caller has validated them and stamped offset and epoch. */
  append(batches: readonly Buffer[]): AppendResult {
    let totalBytes = 0;
    for (const batch of batches) totalBytes += batch.length;
    const code = this.#rejectionOf(
      totalBytes,
      batches.every(isMarkerBatch) ? 'markers' : 'records',
    );
    if (code !== undefined) return { kind: 'rejected', code };
    this.#context.space.use(totalBytes);

    const producers = this.#producers;
    invariant(producers !== undefined, 'producer state must be loaded before an append');
    const { transactions } = producers;
    const nowMs = this.#context.clock.wall();
    const epochBefore = this.#latestEpoch;
    for (const bytes of batches) {
      const header = readBatchHeader(bytes, 0);
      invariant(
        header.kind === 'batch' && header.byteLength === bytes.length,
        'an appended buffer must hold exactly one batch',
      );
      const { baseOffset, lastOffset, maxTimestamp } = header;
      if (baseOffset !== this.#logEndOffset) {
        invariant(
          false,
          `batch offset ${baseOffset} must equal log end offset ${this.#logEndOffset}`,
        );
      }
      const epoch = leaderEpoch(header.leaderEpoch);
      if (epoch !== this.#latestEpoch) this.#setEpochs(beginEpoch(this.epochs, epoch, baseOffset));
      const isValid = producers.applyStored(bytes, header, nowMs);
      invariant(isValid, 'an appended control batch must be a transaction marker');
      const batch: LogBatch = { bytes, baseOffset, endOffset: lastOffset + 1, maxTimestamp };
      this.#tail.push(batch);
      this.#writer.enqueue(batch);
      this.#logEndOffset = offset(batch.endOffset);
    }
    // The first transactional batch creates the index.
    if (producers.transactions !== transactions) this.#setProducers(producers);
    this.#context.producers.update(producers);
    // Recovery needs the saved history to tell a new epoch from a damaged one, so the batches wait for it.
    // Setting the active flag saves it too, and `saveMetadata` itself reports a failure.
    if (this.#latestEpoch !== epochBefore && this.isActive)
      this.#writer.exclusive(() => this.saveMetadata()).catch(() => undefined);
    this.markChanged();
    return { kind: 'accepted', logEndOffset: this.#logEndOffset };
  }

  #notifyStored(): void {
    this.markChanged();
    this.#listener?.onStored(this.storedEnd);
  }

  /** Returns undefined during a truncation, or while the state is replayed from the segments. */
  #loadProducers(): ProducerState | undefined {
    if (this.#isTruncating) return undefined;
    if (this.#producers !== undefined || this.#isReplayingProducers) return this.#producers;
    // A replay would fail at the damage, and stop a replica that an election may be waiting for.
    if (this.#awaitsBatches) return undefined;
    const { store, producers: memory } = this.#context;
    const mayRead = memory.mayRead || this.bytes === 0;
    const snapshot = mayRead ? store.producersAt(this.key, this.#logEndOffset) : undefined;
    if (snapshot?.endOffset === this.#logEndOffset || this.bytes === 0) {
      const producers = memory.restore(this.#config, snapshot);
      memory.onSaved(producers, this.key, snapshot?.endOffset);
      this.#setProducers(producers);
    } else {
      this.#startProducerReplay();
    }
    return this.#producers;
  }

  #readableProducers(): ProducerState | undefined {
    const producers = this.#loadProducers();
    return producers && this.#context.producers.mustWaitToRead(producers) ? undefined : producers;
  }

  /** Moves the node's account of producer memory from the previous state to this one. */
  #holdProducers(producers: ProducerState | undefined): void {
    if (this.#producers !== undefined) this.#context.producers.delete(this.#producers);
    this.#producers = producers;
    // The snapshots of a closed log may be about to be deleted.
    if (producers !== undefined && !this.#isClosed)
      this.#context.producers.add(producers, () => this.flush());
  }

  #setProducers(producers: ProducerState | undefined): void {
    this.#holdProducers(producers);
    this.#metadata.hasTransactions ||= producers?.transactions !== undefined;
    this.transactions.follow(producers);
  }

  /** Loads producer state on behalf of a reader, and has the checkpointer unload it again. */
  #loadForTransactions(): void {
    if (this.#isClosed) return;
    this.#scheduleCheckpoint(this);
    this.#loadProducers();
  }

  #startProducerReplay(): void {
    this.#isReplayingProducers = true;
    this.runOperation(async () => {
      // A truncation queued earlier may have rebuilt the state, and appends may have followed it.
      if (this.#producers !== undefined) return;
      this.#setProducers(await this.#replayProducers(await this.segments(), this.#logEndOffset));
      this.#listener?.onProducersReplayed?.();
    })
      .catch((error: unknown) => {
        if (!this.#isAbandoned) this.#fail(error, this.#logEndOffset);
      })
      .finally(() => {
        this.#isReplayingProducers = false;
      });
  }

  #replayProducers(segments: SegmentSet, end: number): Promise<ProducerState> {
    const { key, config, hasTransactions } = this;
    return replayProducers(this.#context, { key, segments, config, end, hasTransactions });
  }

  // Reading

  /** Reads whole batches, starting with the one that contains `from`. Synchronous if cached. */
  read(request: ReadRequest): LogRead | Promise<LogRead> {
    const { from, maxBytes, upTo } = request;
    if (from < this.logStartOffset || from > this.#logEndOffset) throw outOfRange(from, this);
    if (from >= upTo || from === this.#logEndOffset) return emptyRead(from);
    if (this.#tail.contains(from))
      return readFromMemory(this.#tail.read(from, maxBytes, upTo), from);
    const inline = request.mayReadInline === true ? this.#tryReadInline(request) : undefined;
    return inline ?? this.#readFromDisk(request);
  }

  /** Whether a read at this offset is served from the tail cache. */
  isInMemory(from: Offset): boolean {
    return this.#tail.contains(from);
  }

  /** Finds the first batch, from `minOffset` on, that has a record at or after `timestamp`. */
  async findTimestamp(timestamp: number, minOffset = 0): Promise<TimestampMatch | undefined> {
    // Search unwritten batches in memory. Waiting for their write could hang on a full disk.
    const unwritten = this.#tail.firstSince(
      timestamp,
      Math.max(minOffset, this.#writer.writtenEnd),
    );
    const segments = await this.#loadForRead().catch((error: unknown) => {
      throw this.#toReadError(error);
    });
    for (;;) {
      const from = this.logStartOffset;
      try {
        const search = () =>
          searchByTimestamp(this.#context.handles, segments, timestamp, Math.max(from, minOffset));
        return (await segments.retryIfSwapped(search)) ?? unwritten;
      } catch (error) {
        // If a concurrent deletion may have removed the file, search the remaining segments.
        if (this.logStartOffset <= from) throw this.#toReadError(error);
      }
    }
  }

  /** The size of the written batches that overlap the offset range [from, to). */
  async bytesBetween(from: Offset, to: Offset): Promise<number> {
    if (from >= to) return 0;
    const { handles, byteCounts } = this.#context;
    return byteCounts.run(async () =>
      countBytesBetween(handles, await this.#loadForRead(), from, to),
    );
  }

  #tryReadInline({ from, maxBytes, upTo }: ReadRequest): LogRead | undefined {
    const segments = this.#files.loaded;
    if (segments === undefined) return undefined;
    this.#scheduleCheckpoint(this);
    const written = { from, maxBytes, upTo: lower(upTo, this.#writer.writtenEnd) };
    return this.#files.readerFor(segments).tryReadInline(written);
  }

  async #readFromDisk(request: ReadRequest): Promise<LogRead> {
    const { from } = request;
    const damaged = this.damagedRanges.find((range) => from < range.to && range.from < range.to);
    if (damaged !== undefined && damaged.from <= from) throw damagedRangeError(damaged);
    const upTo = lower(request.upTo, damaged?.from ?? request.upTo);
    try {
      const reader = this.#files.readerFor(await this.#loadForRead());
      // Unwritten batches exist only in the tail cache.
      return await reader.read({ ...request, upTo: lower(upTo, this.#writer.writtenEnd) });
    } catch (error) {
      // A concurrent deletion may have removed the file.
      throw from < this.logStartOffset ? outOfRange(from, this) : this.#toReadError(error);
    }
  }

  /** Loads the segments and schedules the checkpoint that will unload them again. */
  #loadForRead(): Promise<SegmentSet> {
    this.#scheduleCheckpoint(this);
    return this.segments();
  }

  /**
   * A permission error is fatal, as it is for writes. Otherwise this node would remain the leader
   * and fail every read, while other replicas could serve the records.
   */
  #toReadError(error: unknown): unknown {
    if (!(error instanceof FileSystemError && error.isDenied)) return error;
    const fatal = new HighwaterError('STORAGE_ERROR', error.message, { cause: error });
    this.#context.onFatal(fatal);
    return fatal;
  }

  // Truncation

  /** True during a truncation or the repair of a failed write. Appends are rejected meanwhile. */
  get isTruncating(): boolean {
    return this.#isTruncating;
  }

  /** Increases with every truncation, after which the same offsets may hold different records. */
  get generation(): number {
    return this.#generation;
  }

  /** Changes before and after stored batches are truncated, compacted or replaced. */
  get rewrites(): number {
    return this.#rewrites;
  }

  async #rewrite<Result>(rewrite: () => Promise<Result>): Promise<Result> {
    this.#rewrites++;
    try {
      return await rewrite();
    } finally {
      this.#rewrites++;
    }
  }

  /**
   * Durably truncates the log, its epochs and its producer state to the batch boundary at or below
   * `to`, and returns the new log end offset (rule truncation-trims-state). Truncating below the high watermark
   * requires `keepCopy`, which first copies the removed bytes to the `kept` directory.
   */
  truncateTo(to: Offset, { keepCopy }: { readonly keepCopy: boolean }): Promise<Offset> {
    return this.#runTruncation(async () => {
      const { highWatermark } = this;
      if (to < highWatermark && !keepCopy) {
        const message = `cannot truncate the log to offset ${to}, below its high watermark ${highWatermark}`;
        throw new HighwaterError('POSSIBLE_LOSS', message, { details: { to, highWatermark } });
      }
      // Do not wait for batches that are about to be discarded. On a full disk they would block the
      // operations that free space.
      await this.#writer.waitForWritten(
        keepCopy ? this.#logEndOffset : lower(to, this.#logEndOffset),
      );
      return this.#writer.exclusive(() => this.#truncate(to, keepCopy));
    });
  }

  /** Discards all records and restarts the log, empty, at `start` (rule retention-and-resets). */
  resetTo(start: Offset): Promise<void> {
    return this.#runTruncation(() => this.#writer.exclusive(() => this.#reset(start)));
  }

  #runTruncation<Result>(truncate: () => Promise<Result>): Promise<Result> {
    return this.runOperation(async () => {
      this.#isTruncating = true;
      try {
        return await this.#rewrite(truncate);
      } finally {
        this.#isTruncating = this.#needsRepair;
      }
    });
  }

  async #truncate(to: Offset, keepCopy: boolean): Promise<Offset> {
    const { handles, indexes, store } = this.#context;
    const target = offset(Math.max(this.logStartOffset, lower(to, this.#logEndOffset)));
    const segments = await this.#files.loadForTruncation(target);
    await this.#writer.flushFiles();
    const isDamaged = this.damage !== undefined;
    const start = this.logStartOffset;
    // Damage below the target is repaired first. Truncating there would discard intact batches.
    // If every file below the target is missing, there are none to keep.
    const end =
      isDamaged && segments.floor(target) === undefined
        ? { offset: start, segmentBase: start, position: 0 }
        : await findPosition(handles, segments, target, isDamaged, !isDamaged);
    if (keepCopy) await this.#files.keepCopy(segments, end);
    else if (end.offset < this.#recoveredEnd && !isDamaged)
      await this.#context.tailQuarantine?.keep(this.key, this.folder, end);
    await this.#prepareTruncation();

    this.#setEpochs(truncateEpochs(this.epochs, end.offset));
    this.#metadata.logStartOffset = lower(this.logStartOffset, end.offset);
    // Below the high watermark, stable transactions lose their markers and become open again.
    if (end.offset < this.highWatermark) this.transactions.follow(undefined);
    const changes = new LogChanges();
    changes.truncateProducers(this.key, end.offset);
    changes.segmentSizes(this.key, { from: end.segmentBase });
    store.truncateCleanerCheckpoint(changes, this.key, end.offset);
    // Segments below the log start offset are still in `segments`. The next load removes them.
    await this.#commitTruncation({ removeTo: offset(0), end }, changes);

    segments.truncateTo(end);
    this.#files.replace(segments);
    await indexes.remove(this.key, end.segmentBase);
    // Memory must follow the files even if the replay fails. The next use of the producer state
    // retries it and reports the error.
    this.#setProducers(await this.#replayProducers(segments, end.offset).catch(() => undefined));
    this.#resumeAt(end.offset);
    return end.offset;
  }

  async #reset(start: Offset): Promise<void> {
    const segments = await this.#files.loadForTruncation('all');
    await this.#writer.flushFiles();
    await this.#prepareTruncation();

    this.#setEpochs([]);
    this.#metadata.logStartOffset = start;
    this.#metadata.highWatermark = start;
    const end = { offset: start, segmentBase: start, position: 0 };
    // Forget all producers: their batches may never have been part of the new log's history. No
    // open transaction is lost, because a leader never deletes records above its last stable
    // offset.
    const empty = { endOffset: start, largestTimestamp: -1, producers: noProducers };
    const changes = new LogChanges()
      .truncateProducers(this.key, start)
      .segmentSizes(this.key, { from: 0 })
      .producers(this.key, empty, start);
    this.transactions.removeAbortsBelow(changes, start);
    this.#context.store.truncateCleanerCheckpoint(changes, this.key, 0);
    await this.#commitTruncation({ removeTo: start, end }, changes);

    segments.restart(end);
    this.#files.replace(segments);
    await this.#context.indexes.remove(this.key);
    this.#setProducers(undefined);
    this.#tail.clear();
    this.#resumeAt(start);
  }

  /** Call before changing the metadata, or a half-updated version of it would be saved. */
  async #prepareTruncation(): Promise<void> {
    const { fs } = this.#context;
    // A crashed process may have deleted files of an idle log without syncing the folder. Recovery
    // skips idle logs, so a power loss could still bring those files back.
    if ((await fs.stat(this.folder)) !== undefined) await fs.syncDirectory(this.folder);
    await this.#markActive();
  }

  /**
   * Commits the intent, truncates the files, then clears the intent. Recovery finishes an
   * interrupted truncation, which is safe to repeat as nothing is appended meanwhile (rule truncation-is-crash-safe).
   */
  async #commitTruncation(bounds: LogBounds, changes: LogChanges): Promise<void> {
    const { fs, handles, journal } = this.#context;
    const metadata = this.#metadata;
    this.origin = undefined;
    this.#verifiedEnd = offset(0);
    this.#recoveredEnd = lower(this.#recoveredEnd, bounds.end.offset);
    metadata.checkpointEnd = bounds.end;
    metadata.oldestTimestamp = -1; // It may have come from a truncated batch.
    metadata.highWatermark = lower(metadata.highWatermark, bounds.end.offset);
    metadata.journalFence = journal.nextSequence;
    metadata.isTruncating = true;
    await this.saveMetadata(changes);
    await trimFiles({ fs, handles, folder: this.folder }, bounds).catch((error: unknown) => {
      // Fatal even on a full disk: the next startup would truncate anything stored from now on.
      this.#context.onFatal(error);
      throw error;
    });
    metadata.isTruncating = false;
    await this.saveMetadata(new LogChanges());
  }

  /** Resets the in-memory state to match files that end, fully flushed, at `end`. */
  #resumeAt(end: Offset): void {
    this.#files.invalidateReader();
    this.#generation++;
    this.damagedRanges = this.damagedRanges.filter(({ segment }) => segment.endOffset <= end);
    this.#needsRepair = false;
    this.#logEndOffset = end;
    this.#tail.truncateTo(end);
    this.#writer.reset(end);
    this.#tail.markWritten(end);
    this.#notifyStored();
  }

  // Write failures

  /**
   * Discards the batches above `end` and rejects appends until the log is repaired. A full disk may
   * be temporary. Any other I/O error is fatal to the node (rules failed-flush-is-fatal and disk-reserve).
   */
  #fail(error: unknown, end: Offset): void {
    const code = failureCode(error);
    if (code === 'DISK_FULL') this.#context.space.onNoSpaceError();
    if (code === 'STORAGE_ERROR') this.#context.onFatal(error);

    this.#logEndOffset = end;
    // A follower's high watermark can cover batches that were accepted but never written.
    this.#metadata.highWatermark = lower(this.highWatermark, end);
    this.#setEpochs(truncateEpochs(this.epochs, offset(end + 1)));
    this.#holdProducers(undefined);
    // The cache never evicts unwritten batches, so these would leak.
    this.#tail.truncateTo(end);
    this.#isTruncating = true;
    this.#needsRepair = true;
    const generation = this.#generation;
    const repair = this.runOperation(() => this.#repair(code, end, generation));
    repair.catch((repairError: unknown) => this.#context.onFatal(repairError));
    this.#listener?.onFailure({ code, logEndOffset: end, cause: error });
  }

  async #repair(code: LogFailure['code'], end: Offset, generation: number): Promise<void> {
    // A truncation queued earlier has already resynchronized memory, possibly below `end`.
    if (this.#generation !== generation || this.#isClosed) return;
    // The files do not match the metadata. A truncation fixes that, or recovery at the next
    // startup.
    if (code === 'CORRUPT_LOG') return this.#markActive();
    // Nothing is flushed after a fatal error, so resuming would count unflushed bytes as stored.
    if (code === 'STORAGE_ERROR') return;
    await this.#writer.exclusive(() => this.#resumeAfterFailure(end));
  }

  /** Requires exclusive access to the writer. */
  async #resumeAfterFailure(end: Offset): Promise<void> {
    const segments = await this.segments();
    await this.#writer.flushFiles();
    // A journal block whose write failed may still be intact, and redoing it would overwrite
    // newer batches. Everything is now flushed in place, so fence off all existing blocks.
    this.#metadata.checkpointEnd = segments.end;
    this.#metadata.journalFence = this.#context.journal.nextSequence;
    await this.saveMetadata();
    this.#setProducers(await this.#replayProducers(segments, end).catch(ignoreDamagedLog));
    this.#resumeAt(end);
    this.#isTruncating = false;
  }

  // Repair of damaged batches

  /**
   * Flushes the log, changes its files and loads them again. A log that had failed because of the
   * damage accepts appends again. Returns false if the change was not made.
   */
  changeFiles(change: FileChange): Promise<boolean> {
    return this.runOperation(async () => {
      await this.#writer.waitForWritten(this.#logEndOffset, 'give-up');
      return this.#writer.exclusive(async () => {
        // The journal may have fixed the positions of unwritten batches, and a replay would miss them.
        const isBusy = this.#writer.writtenEnd < this.#logEndOffset;
        if (isBusy && (change.seals === true || change.copied !== undefined)) return false;
        if (!change.isWanted() || this.#context.fatalError() !== undefined) return false;
        await this.#writer.flushFiles();
        this.#metadata.checkpointEnd = this.#files.loaded?.end ?? this.checkpointEnd;
        await this.#applyChange(change);
        return true;
      });
    });
  }

  async #applyChange({ apply, span, seals, copied }: FileChange): Promise<void> {
    if (copied !== undefined) await this.#forgetDerivedState(copied.hasTransactions);
    await (copied === undefined ? apply() : this.#rewrite(apply));
    if (copied !== undefined) this.origin = copied.origin;
    const end = this.checkpointEnd.offset;
    if (seals === true)
      this.#metadata.checkpointEnd = { offset: end, segmentBase: end, position: 0 };
    this.#writer.detach();
    this.damagedRanges = [];
    await this.#files.forget(span);
    const segments = await this.segments().catch(ignoreDamagedLog);
    if (segments !== undefined) this.#updateSizeAndAge(segments);
    await this.saveMetadata();
    if (segments !== undefined && this.#needsRepair && end === this.#logEndOffset)
      await this.#resumeAfterFailure(end);
    this.markChanged();
  }

  /**
   * Makes the next use replay the whole log. Batches from another replica may belong to aborted
   * transactions that this one has compacted away and forgotten.
   */
  async #forgetDerivedState(hasTransactions: boolean): Promise<void> {
    await this.#markActive();
    this.#generation++;
    this.#tail.dropBelow(this.#logEndOffset);
    this.#metadata.hasTransactions ||= hasTransactions;
    this.#setProducers(undefined);
    const changes = new LogChanges().truncateProducers(this.key, 0);
    // Until they are deleted, no state may be loaded from the snapshots.
    this.#isReplayingProducers = true;
    await this.saveMetadata(changes.cleanerCheckpoint(this.key, undefined));
    this.#isReplayingProducers = false;
  }

  // Record deletion and retention

  /**
   * Durably raises the log start offset to `to`, which must not exceed the high watermark, and
   * returns the resulting log start offset.
   *
   * Consecutive queued deletions are coalesced. Each costs several flushes, so they would otherwise
   * pile up ahead of truncations and checkpoints, and keep running through a pause (rule join-isr-when-caught-up).
   */
  async deleteRecords(to: Offset): Promise<Offset> {
    // This request may be rejected, and must not fail others with it.
    if (to > this.highWatermark) return this.runOperation(() => this.#deleteBelow(to));
    const wasAlreadyDeleted = to <= this.logStartOffset;
    this.#queuedDeletion ??= this.#queueDeletion(to);
    const deletion = this.#queuedDeletion;
    if (to > deletion.to) deletion.to = to;
    try {
      return await deletion.done;
    } catch (error) {
      // On a full disk the written records are still deleted, which may satisfy this request.
      const isFull = error instanceof HighwaterError && error.code === 'DISK_FULL';
      if (wasAlreadyDeleted || (isFull && to <= this.logStartOffset)) return this.logStartOffset;
      throw error;
    }
  }

  /**
   * Deletes expired segments below the last stable offset and, in a tiered log, below `uploadedEnd`.
   * Returns the log start offset.
   */
  applyRetention(uploadedEnd = 0, hold?: QueueHold): Promise<Offset> {
    return this.runOperation(async () => {
      const { fs } = this.#context;
      const nowMs = this.#context.expiryTime();
      const config = this.#config;
      const segments = await this.#loadForRead();
      const start = retentionStart(config, {
        // A queue can read a tiered log's records from the bucket.
        hold: config.isTiered ? undefined : hold,
        segments: await describeForRetention(fs, segments, config.retentionMs, nowMs),
        highWatermark: Math.min(
          this.transactions.lastStableOffset ?? this.logStartOffset,
          config.isTiered ? uploadedEnd : Infinity,
        ),
        logStartOffset: this.logStartOffset,
        nowMs,
      });
      if (start <= this.logStartOffset && this.#updateSizeAndAge(segments)) this.markChanged();
      // Even if nothing has expired, an earlier attempt may have left files below the start.
      return this.#deleteBelow(offset(start));
    });
  }

  #queueDeletion(to: Offset): QueuedDeletion {
    const deletion: QueuedDeletion = {
      to,
      done: this.runOperation(() => {
        if (this.#queuedDeletion === deletion) this.#queuedDeletion = undefined;
        return this.#deleteBelow(deletion.to);
      }),
    };
    return deletion;
  }

  async #deleteBelow(to: Offset): Promise<Offset> {
    const { highWatermark } = this;
    if (to > highWatermark) {
      const message = `cannot delete records up to offset ${to}, above the high watermark ${highWatermark}`;
      throw new HighwaterError('OFFSET_OUT_OF_RANGE', message, { details: { to, highWatermark } });
    }
    if (to <= this.logStartOffset) {
      const { loaded } = this.#files;
      if (loaded !== undefined && !this.#isAbandoned) await this.#removeDropped(loaded);
      return this.logStartOffset;
    }
    await this.#advanceCheckpointEnd(to);
    const written = this.#writer.writtenEnd;
    if (to > written) {
      // Delete at least the written records, which may free enough space for the rest.
      await this.#deleteBelow(written);
      const message = `records were deleted only up to offset ${written}, not ${to}: the rest are waiting for disk space; retry later`;
      throw new HighwaterError('DISK_FULL', message, { details: { to, written } });
    }
    await this.#advanceLogStart(to);
    return this.logStartOffset;
  }

  /** Recovery must never start in a deleted segment, so checkpoint up to `to` if it is written. */
  async #advanceCheckpointEnd(to: Offset): Promise<void> {
    if (this.checkpointEnd.offset <= to) await this.#checkpoint({ minUnflushedBytes: 0 });
    // Writes that were blocked by a full disk may have completed during that flush.
    if (this.checkpointEnd.offset < to && to <= this.#writer.writtenEnd)
      await this.#checkpoint({ minUnflushedBytes: 0 });
    // After a fatal error, the checkpoints above did nothing.
    if (this.#context.fatalError() !== undefined)
      throw new HighwaterError(
        'STORAGE_ERROR',
        'cannot delete records after a fatal storage error',
      );
  }

  async #advanceLogStart(to: Offset): Promise<void> {
    const metadata = this.#metadata;
    const segments = await this.segments();
    // Only sealed segments can be deleted.
    if (to === segments.active.endOffset) await this.#writer.roll(segments);
    // A segment that ends at the checkpoint end may be deleted, so point at the next one instead.
    this.#moveCheckpointEndToNextSegment(segments);
    // Keep the current active segment even if it is sealed in the meantime: recovery starts in it,
    // and no snapshot covers its producers.
    const removeTo = lower(to, segments.active.baseOffset);
    const deleted = segments.sealed().filter(({ endOffset }) => endOffset <= removeTo);
    const changes = await this.#snapshotProducersBelow(segments, deleted.at(-1)?.endOffset ?? 0);
    const bytes = sumBytes(deleted);
    this.#context.store.subtractCleanBytes(changes, this.key, bytes);
    metadata.logStartOffset = to;
    this.transactions.removeAbortsBelow(changes, to);
    this.#setEpochs(trimEpochs(this.epochs, to));
    // After a crash, retention would otherwise go by the timestamp of a deleted segment.
    if (bytes > 0) metadata.oldestTimestamp = -1;
    // Commit before deleting files. If a crash leaves some behind, the next load removes them.
    await this.saveMetadata(changes);
    segments.dropBelow(removeTo);
    if (bytes > 0) metadata.bytes = segments.bytes;
    await this.#removeDropped(segments).finally(() => this.markChanged());
  }

  /** If the checkpoint end is the end of a sealed segment, expresses it as the start of the next. */
  #moveCheckpointEndToNextSegment(segments: SegmentSet): void {
    const { offset } = this.checkpointEnd;
    if (segments.floor(offset)?.baseOffset === offset)
      this.#metadata.checkpointEnd = { offset, segmentBase: offset, position: 0 };
  }

  /**
   * Producers must stay known when their batches below `end` are deleted. That takes a snapshot
   * between `end` and the high watermark, where ordinary truncation cannot invalidate it.
   */
  async #snapshotProducersBelow(segments: SegmentSet, end: number): Promise<LogChanges> {
    const { store } = this.#context;
    const changes = new LogChanges();
    if (store.latestSnapshotEnd(this.key, this.highWatermark) >= end) return changes;
    const producers = await this.#replayProducers(segments, end);
    producers.transactions?.onHighWatermark(end);
    return changes.producers(this.key, producers.snapshot(end), 0);
  }

  async #removeDropped(segments: SegmentSet): Promise<void> {
    if (!(await this.#files.removeDropped(segments))) return;
    // If the timestamp is unknown, the next retention run looks it up.
    this.#metadata.oldestTimestamp = segments.oldestTimestamp ?? -1;
  }

  // Checkpoints

  /** Whether the active flag is set, meaning that the files may extend past the checkpoint end. */
  get isActive(): boolean {
    return this.#activeFlag !== undefined;
  }

  /** Whether anything has changed since the last checkpoint. */
  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  /** Whether the log is unchanged and fully stored, and so a candidate for unloading. */
  get isQuiet(): boolean {
    // Unloading would discard the index being built, and every read would rescan the segment.
    if (this.#files.loaded?.isIndexing === true) return false;
    return !this.#hasChanged && this.storedEnd === this.#logEndOffset;
  }

  /** The bytes above the checkpoint end, which recovery would have to scan. */
  get unflushedBytes(): number {
    return this.#files.loaded?.bytesAbove(this.checkpointEnd) ?? 0;
  }

  /** Includes the log in the next checkpoint round. */
  markChanged(): void {
    if (this.#hasChanged) return;
    this.#hasChanged = true;
    this.#scheduleCheckpoint(this);
  }

  /** Flushes all accepted batches to the segments, except those blocked by a full disk. */
  flush(): Promise<void> {
    return this.checkpoint({ minUnflushedBytes: 0 });
  }

  /** Flushes the segments, then saves the new checkpoint end and a producer snapshot atomically. */
  checkpoint(mode: CheckpointMode, flushLimit?: Semaphore): Promise<void> {
    return this.runOperation(() => this.#checkpoint(mode, flushLimit));
  }

  /** Flushes a quiet log without committing, so that its checkpoint can share a commit later. */
  flushIfQuiet(): Promise<void> {
    return this.runOperation(async () => {
      if (!this.isActive || !this.isQuiet || this.#context.fatalError() !== undefined) return;
      await this.#writer.waitForWritten(this.#logEndOffset, 'give-up');
      await this.#writer.flushInPlace();
    });
  }

  /** Starts writing the batches that so far are only in the journal, to free their memory. */
  forceWrite(): void {
    if (this.unstoredBytes > 0) this.#writer.forceWrite();
  }

  dropReadAhead(): void {
    this.#files.dropReadAhead();
  }

  /** Durably commits the current metadata together with `changes`. A failure is fatal. */
  async saveMetadata(changes = new LogChanges()): Promise<void> {
    // The key may be reused, and this metadata must not be attributed to the new log.
    if (this.#isAbandoned) return;
    // A change to flush=ack does not flush what was stored under flush=os.
    const usesPageCache =
      this.#config.flush === 'os' || this.#isSwitchingToOsFlush || this.#writer.reliesOnPageCache;
    this.#metadata.flushMode = usesPageCache ? 'os' : 'ack';
    this.#metadata.verifiedEnd =
      this.#verifiedEnd > this.checkpointEnd.offset ? this.#verifiedEnd : undefined;
    try {
      await this.#context.store.commit(changes.metadata(this.key, this.#metadata));
    } catch (error) {
      this.#context.onFatal(error);
      throw error;
    }
  }

  #markActive(): Promise<void> {
    if (this.#isAbandoned) return Promise.resolve();
    // Save the metadata too, so that stale epochs from a lost tail are not applied to new batches.
    this.#activeFlag ??= this.saveMetadata(new LogChanges().markActive(this.key));
    return this.#activeFlag;
  }

  async #checkpoint(mode: CheckpointMode, flushLimit?: Semaphore): Promise<void> {
    const { store } = this.#context;
    if (this.#context.fatalError() !== undefined || this.#isAbandoned) return;
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    if (!this.isActive && this.unstoredBytes === 0) {
      if (hasChanged) await this.saveMetadata();
      if (mode === 'unload') await this.#unloadIfInactive();
      return;
    }
    const segments = await this.segments().catch((error: unknown) =>
      this.#isAbandoned ? undefined : ignoreDamagedLog(error),
    );
    // The log was deleted meanwhile, or is damaged and awaits truncation or recovery.
    if (segments === undefined) return;
    if (mode !== 'unload' && segments.bytesAbove(this.checkpointEnd) < mode.minUnflushedBytes) {
      if (hasChanged) await this.saveMetadata();
      return;
    }

    if (this.hasManyProducers) await this.#context.producers.turn();
    const producers = this.#loadProducers();
    const snapshot = producers?.snapshot(this.#logEndOffset);
    await this.#writer.waitForWritten(this.#logEndOffset, mode === 'unload' ? 'wait' : 'give-up');
    // Pick the end before flushing, to keep it close to the snapshot. Recovery replays producers
    // from the snapshot, and finds a batch below that end only by scanning its segment from the
    // start.
    const checkpointEnd = segments.end;
    const flush = (): Promise<boolean> => this.#writer.flushInPlace();
    await (flushLimit?.run(flush) ?? flush());
    this.#metadata.checkpointEnd = checkpointEnd;
    this.#updateSizeAndAge(segments);

    if (this.hasManyProducers) await this.#context.producers.turn();
    const changes = new LogChanges();
    const isSnapshotFlushed = snapshot !== undefined && snapshot.endOffset <= checkpointEnd.offset;
    if (isSnapshotFlushed) {
      // Keep one snapshot at or below the high watermark, for truncation to replay from.
      changes.producers(this.key, snapshot, store.latestSnapshotEnd(this.key, this.highWatermark));
    }
    if (mode !== 'unload') await this.saveMetadata(changes);
    else await this.#writer.exclusive(() => this.#commitAndUnload(changes, snapshot?.endOffset));
    if (!isSnapshotFlushed || producers === undefined) return;
    this.transactions.onSnapshotSaved(snapshot.endOffset);
    this.#context.producers.onSaved(producers, this.key, snapshot.endOffset);
  }

  async #commitAndUnload(changes: LogChanges, snapshotEnd: number | undefined): Promise<void> {
    const isFlushed = this.#logEndOffset === this.checkpointEnd.offset && this.unstoredBytes === 0;
    if (!isFlushed || snapshotEnd !== this.#logEndOffset) return this.saveMetadata(changes);
    await this.saveMetadata(changes.markIdle(this.key));
    this.#activeFlag = undefined;
    // The journal is redone only for active logs, so the writer must set the flag again first.
    this.#writer.detach();
    // An append may have arrived during the commit.
    if (this.#logEndOffset === this.checkpointEnd.offset) this.#unload();
  }

  #unloadIfInactive(): Promise<void> {
    return this.#writer.exclusive(() =>
      // Unloading during a reader's load would let a second load run concurrently with it.
      this.#files.whenNotLoading(() => {
        if (!this.isActive && this.unstoredBytes === 0) this.#unload();
      }),
    );
  }

  /** Requires exclusive access to the writer. */
  #unload(): void {
    this.#writer.detach();
    this.#files.unload();
    this.#activeFlag = undefined;
    this.#holdProducers(undefined);
  }

  /** Records what retention needs to know about an unloaded log. Returns whether it changed. */
  #updateSizeAndAge(segments: SegmentSet): boolean {
    const metadata = this.#metadata;
    const { bytes, oldestTimestamp } = metadata;
    metadata.bytes = segments.bytes;
    metadata.oldestTimestamp = segments.oldestTimestamp ?? oldestTimestamp;
    return metadata.bytes !== bytes || metadata.oldestTimestamp !== oldestTimestamp;
  }

  // For the cleaner and the log directory

  get activeSegmentBase(): Offset {
    return this.#files.loaded?.active.baseOffset ?? this.checkpointEnd.segmentBase;
  }

  /** The end of the records that this replica has compacted. */
  get cleanedTo(): number {
    return this.#context.store.cleanerCheckpoint(this.key)?.cleanedTo ?? 0;
  }

  /** True once `close` or `abandon` has been called. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isAbandoned(): boolean {
    return this.#isAbandoned;
  }

  /** Returns the segments, loading them if necessary. */
  segments(): Promise<SegmentSet> {
    return this.#files.load();
  }

  /** Runs `operation` after all earlier operations. Appends and reads continue meanwhile. */
  runOperation<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.#queuedDeletion = undefined;
    const result = this.#operations.then(operation);
    this.#operations = result.catch(() => undefined);
    return result;
  }

  /** Seals the active segment without waiting for an append, so that it can be compacted. */
  roll(): Promise<void> {
    return this.runOperation(async () => {
      if (this.#isClosed || this.damage !== undefined) return;
      await this.#writer.waitForWritten(this.#logEndOffset, 'give-up');
      if (this.#isTruncating || this.#needsRepair || this.#context.fatalError() !== undefined)
        return;
      const segments = await this.segments();
      await this.#writer.roll(segments);
      if (segments.active.baseOffset === this.checkpointEnd.segmentBase) return;
      // The new file marks the end of the sealed one, for the scrubber and the offline tools.
      const { fs, handles } = this.#context;
      (await handles.lease(segments.active.path, 'create')).release();
      await fs.syncDirectory(this.folder);
      this.#moveCheckpointEndToNextSegment(segments);
      await this.saveMetadata();
    });
  }

  /** Installs a compacted segment; see `SegmentSet.swap`. Must run inside an operation. */
  async swapSegments(
    old: readonly SealedSegment[],
    compacted: SealedSegment,
    swapFiles: () => Promise<void>,
  ): Promise<boolean> {
    const segments = await this.segments();
    if (!(await this.#rewrite(() => segments.swap(old, compacted, swapFiles)))) return false;
    this.#metadata.bytes = segments.bytes;
    // Otherwise a reader could get a deleted record from the cache, then continue in files from
    // which its tombstone has been removed.
    this.#tail.dropBelow(compacted.endOffset);
    return true;
  }

  /** Takes a final checkpoint and unloads the log. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.checkpoint('unload');
    this.#tail.clear();
  }

  /** Closes the log without flushing, because it is being deleted or quarantined. */
  async abandon(): Promise<void> {
    this.#isClosed = true;
    this.#isAbandoned = true;
    await this.runOperation(() =>
      this.#writer.exclusive(() =>
        // A load trims files. Left running, it could trim those of a new log with the same key.
        this.#files.whenNotLoading(() => {
          this.#writer.reset(this.#logEndOffset);
          this.#unload();
          this.#tail.clear();
        }),
      ),
    );
  }
}

function lower(a: Offset, b: Offset): Offset {
  return a < b ? a : b;
}

function outOfRange(from: Offset, { logStartOffset, logEndOffset }: PartitionLog): HighwaterError {
  const message = `offset ${from} is out of range: the log starts at ${logStartOffset} and ends at ${logEndOffset}`;
  return new HighwaterError('OFFSET_OUT_OF_RANGE', message, {
    details: { logStartOffset, logEndOffset },
  });
}

function damagedRangeError({ segment, position, from, to }: DamagedRange): HighwaterError {
  const reason = `no other replica has supplied ${describeOffsets({ from, to })}; the next intact record is at offset ${to}`;
  return corruptionError(segment, position, reason);
}

function failureCode(error: unknown): LogFailure['code'] {
  if (error instanceof FileSystemError && error.isFull) return 'DISK_FULL';
  if (error instanceof HighwaterError && error.code === 'CORRUPT_LOG') return 'CORRUPT_LOG';
  return 'STORAGE_ERROR';
}
