/**
 * Adapts a storage `PartitionLog` to the inputs and effects of the replication core, and tracks the
 * files in which reads have hit corruption.
 *
 * Flush progress from before a truncation is invalid after it, so none is reported during one.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import type { TransactionMarker } from '../../proto/records/control-batch.ts';
import type { EpochHistory } from '../storage/core/epoch-history.ts';
import type { QueueHold } from '../storage/core/log-policies.ts';
import type { ProducerDescription, ProducerSnapshot } from '../storage/core/producer-state.ts';
import type { AbortedRanges, OpenTransaction } from '../storage/core/transaction-index.ts';
import { FileSystemError } from '../storage/disk/file-system.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import type { LogFailure, LogListener, PartitionLog } from '../storage/log/partition-log.ts';
import type { LogConfig } from '../storage/log-config.ts';
import { baseOffsetOf } from './batch-offsets.ts';
import type { ProducerVerdict } from './core/inputs.ts';
import type { ReadRange, RemoteTier, TimedBatch } from './remote-tier.ts';

export interface ReplicaLogListener {
  onStored(end: Offset, truncations: number): void;
  onFailure(failure: LogFailure): void;
  /** The last stable offset is known again. */
  onProducersReplayed(): void;
  /** A read has hit a corrupt or missing file. */
  onCorruptFile(): void;
}

/** Above this many unstored bytes, a follower withholds stream credit from its leader. */
const backlogBytes = 16 * 1024 * 1024;
/** The most recent producers of a partition that a new replica is told about. */
const maxSeededProducers = 1_000;

export class ReplicaLog implements LogListener {
  readonly corruptFiles = new CorruptFiles(() => this.#listener?.onCorruptFile());
  /** The offset of the first corruption known when the log was opened; otherwise Infinity. */
  readonly intactEnd: number;
  #truncation: Promise<void> | undefined;
  #epochWrite: Promise<void> | undefined;
  readonly #log: PartitionLog;
  #truncations = 0;
  #isResetting = false;
  #listener: ReplicaLogListener | undefined;
  #remote: RemoteTier | undefined;

  constructor(log: PartitionLog) {
    this.#log = log;
    const { damage } = log;
    this.intactEnd = damage !== undefined && damage.at < log.logEndOffset ? damage.at : Infinity;
  }

  /** Sets the only listener and starts delivering log events to it. */
  listen(listener: ReplicaLogListener): void {
    this.#listener = listener;
    this.#log.setListener(this);
  }

  onStored(storedEnd: Offset): void {
    if (this.#truncation === undefined) this.#listener?.onStored(storedEnd, this.#truncations);
  }

  onFailure(failure: LogFailure): void {
    if (failure.code === 'CORRUPT_LOG') this.corruptFiles.record(failure.cause);
    this.#listener?.onFailure(failure);
  }

  onProducersReplayed(): void {
    this.#listener?.onProducersReplayed();
  }

  /** Defined while a truncation or a verified-epoch write is in flight. Never rejects. */
  get pendingChanges(): Promise<unknown> | undefined {
    if (this.#truncation === undefined && this.#epochWrite === undefined) return undefined;
    return Promise.allSettled([this.#truncation, this.#epochWrite]);
  }

  /** Defined if the topic is tiered. */
  get remote(): RemoteTier | undefined {
    return this.#remote;
  }

  attachRemote(remote: RemoteTier | undefined): void {
    this.#remote = remote;
  }

  /** The first local offset. */
  get logStartOffset(): Offset {
    return this.#log.logStartOffset;
  }

  /** The log end offset, including appends that have not been written yet. */
  get logEndOffset(): Offset {
    return this.#log.logEndOffset;
  }

  get storedEnd(): Offset {
    return this.#log.storedEnd;
  }

  /** Undefined while producer state is being rebuilt. */
  get lastStableOffset(): Offset | undefined {
    return this.#log.transactions.lastStableOffset;
  }

  /** Whether the log has ever held a transactional batch. */
  get hasTransactions(): boolean {
    return this.#log.hasTransactions;
  }

  get verifiedEpoch(): LeaderEpoch {
    return this.#log.verifiedEpoch ?? leaderEpoch(0);
  }

  get isDamaged(): boolean {
    return this.#log.damage !== undefined;
  }

  /**
   * Whether the log awaits batches for which it has yet to ask every other replica. A lost end counts
   * only until the first attempt, since it is a loss of storage like any other.
   */
  get isRepairing(): boolean {
    const { awaitsBatches, damagedRanges: ranges, logEndOffset } = this.#log;
    const isPending =
      ranges.every(({ to }) => to < logEndOffset) && ranges.some((range) => range.mayHaveCopy);
    return awaitsBatches && (ranges.length === 0 || isPending);
  }

  get isOutdated(): boolean {
    return this.#log.origin?.kind === 'outdated';
  }

  /**
   * Call before appending a leader's batches. `hidesTombstone` says whether they may lack a tombstone
   * for a record that this log got elsewhere. If it has such records, it becomes outdated.
   */
  mayContinue(leaderEpoch: LeaderEpoch, hidesTombstone: boolean): boolean {
    const log = this.#log;
    if (log.logEndOffset === log.logStartOffset) log.origin = { kind: 'copied', leaderEpoch };
    if (log.origin?.leaderEpoch === leaderEpoch) return log.origin.kind === 'copied';
    log.origin = hidesTombstone ? { kind: 'outdated', leaderEpoch } : undefined;
    return !hidesTombstone;
  }

  /** The leader epoch history. */
  get epochs(): EpochHistory {
    return this.#log.epochs;
  }

  /**
   * True if this log, or the node as a whole, has so much unstored data that the leader should
   * wait. Backpressure has to come early, because rejecting a replicated append would fail the
   * replica.
   */
  get isBacklogged(): boolean {
    return this.#isBehind || this.#log.nodeBacklog.isHalfUsed;
  }

  /** Resolves when writing has caught up, or has failed. */
  drained(): Promise<void> {
    return this.#log.nodeBacklog.whenHalfFree(() => !this.#isBehind);
  }

  /** The size of all segments. */
  get bytes(): number {
    return this.#log.bytes;
  }

  /** The end of the records that this replica has compacted. */
  get cleanedTo(): number {
    return this.#log.cleanedTo;
  }

  get unstoredBytes(): number {
    return this.#log.unstoredBytes;
  }

  get #isBehind(): boolean {
    return this.unstoredBytes > backlogBytes;
  }

  configure(config: LogConfig): void {
    this.#log.configure(config);
  }

  /** Returns the error with which an append of this size would be rejected now, if any. */
  checkAppend(
    bytes: number,
    content?: 'records' | 'markers',
  ): 'DISK_FULL' | 'OVERLOADED' | 'STORAGE_ERROR' | 'CLOSED' | undefined {
    return this.#truncation === undefined ? this.#log.checkAppend(bytes, content) : 'OVERLOADED';
  }

  hasSpaceFor(bytes: number): boolean {
    return this.#log.hasSpaceFor(bytes);
  }

  /** False if this many more unstored bytes would exceed a memory limit. */
  hasCapacityFor(bytes: number): boolean {
    return this.#log.hasCapacityFor(bytes);
  }

  /**
   * Runs the idempotence check, or returns undefined if the producer state is unavailable. During a
   * truncation that state still lists doomed batches, whose retries would pass as duplicates.
   */
  checkSequence(header: BatchHeader): ProducerVerdict | undefined {
    if (header.producerId < 0) return fresh;
    if (this.#truncation !== undefined) return undefined;
    const verdict = this.#log.checkSequence(header);
    if (verdict === undefined) return undefined;
    if (verdict.kind === 'append') return fresh;
    if (verdict.kind === 'reject') return { kind: 'rejected', code: verdict.code };
    const { baseOffset, lastOffset } = verdict.batch;
    return { kind: 'duplicate', baseOffset: offset(baseOffset), endOffset: offset(lastOffset + 1) };
  }

  /**
   * A marker of an outdated epoch must not end a transaction of a later one. Its own transaction has
   * already ended, so it counts as a duplicate that waits for the log to be committed.
   */
  checkMarker({ producerId, producerEpoch }: TransactionMarker): ProducerVerdict | undefined {
    const producers = this.#truncation === undefined ? this.#log.producers : undefined;
    if (producers === undefined) return undefined;
    return producerEpoch < (producers.epochOf(producerId) ?? 0)
      ? duplicateBelow(this.logEndOffset)
      : fresh;
  }

  /** The transactions without a marker in the log, oldest first. Undefined while they are unknown. */
  openTransactions(): OpenTransaction[] | undefined {
    const open = this.#open;
    return open && [...open.values()];
  }

  /** The producer's transaction, if it has one without a marker in the log. */
  openTransaction(producerId: number): OpenTransaction | undefined | 'unknown' {
    const open = this.#open;
    return open === undefined ? 'unknown' : open.get(producerId);
  }

  get #open(): ReadonlyMap<number, OpenTransaction> | undefined {
    return this.#truncation === undefined ? this.#log.transactions.open : undefined;
  }

  /** Undefined while producer state is being rebuilt. */
  describeProducers(): ProducerDescription[] | undefined {
    return this.#log.producers?.describe();
  }

  /** The producer state below `end`, for a log that starts there. Undefined until it has loaded. */
  producersBelow(end: Offset): ProducerSnapshot | undefined {
    return this.#log.producers?.snapshotBelow(end, maxSeededProducers);
  }

  /** See `PartitionLog.seedProducers`. */
  seedProducers(snapshot: ProducerSnapshot): void {
    if (this.#truncation === undefined) this.#log.seedProducers(snapshot);
  }

  /** The aborted transactions that overlap [from, to), which must end at or below the LSO. */
  abortedBetween(from: Offset, to: Offset): AbortedRanges {
    return this.#log.transactions.abortedBetween(from, to);
  }

  /** Appends validated batches, one per buffer. If the log rejects them, the replica fails. */
  append(batches: readonly Buffer[]): void {
    const result = this.#log.append(batches);
    if (result.kind === 'accepted') return;
    const cause = new HighwaterError(
      result.code,
      'the log rejected a batch that replication had already accepted',
    );
    this.#fail(result.code === 'DISK_FULL' ? 'DISK_FULL' : 'STORAGE_ERROR', cause);
  }

  /** Records a new leader epoch. It becomes durable before any record in it does (rule epoch-before-append). */
  beginEpoch(epoch: LeaderEpoch): Promise<void> {
    return this.#log.beginEpoch(epoch);
  }

  /** Reads whole batches, starting with the one that contains `from`. Synchronous if cached. */
  read(from: Offset, range: ReadRange): readonly Buffer[] | Promise<readonly Buffer[]> {
    const found = this.borrow(from, range);
    return found instanceof Promise ? found.then((read) => read.buffers) : found.buffers;
  }

  /** Like `read`, for callers that release the result so that its buffers can be reused. */
  borrow(from: Offset, range: ReadRange): CommittedRead | Promise<CommittedRead> {
    const remote = this.#remote;
    if (remote === undefined) return this.borrowLocal(from, range);
    if (this.#isRemote(from)) return remote.read(from, range);
    const found = this.borrowLocal(from, range);
    if (!(found instanceof Promise)) return found;
    // Local retention may overtake the read.
    return found.catch((error: unknown) =>
      this.#isRemote(from) ? remote.read(from, range) : Promise.reject(error),
    );
  }

  /** During a reset, the high watermark already covers old records that may never have been committed. */
  #isRemote(at: Offset): boolean {
    return at < this.logStartOffset || this.#isResetting;
  }

  /** Like `borrow`, but never waits for remote storage. */
  borrowLocal(
    from: Offset,
    { maxBytes, upTo, isCommitted, mayReadInline }: ReadRange,
  ): CommittedRead | Promise<CommittedRead> {
    try {
      const source = isCommitted === true ? this.#log.transactions : this.#log;
      const found = source.read({ from, maxBytes, upTo, mayReadInline });
      return found instanceof Promise ? found.catch(this.corruptFiles.rethrow) : found;
    } catch (error) {
      // Retention may have deleted the offset since the read was decided.
      return Promise.reject(HighwaterError.from(error));
    }
  }

  isInMemory(from: Offset): boolean {
    return this.#log.isInMemory(from);
  }

  /** The base offset of the batch that contains `at`. It may lie below the log start offset. */
  async baseOf(at: Offset): Promise<Offset> {
    if (at >= this.logEndOffset) return at;
    const read = await this.borrowLocal(at, { maxBytes: 1, upTo: this.logEndOffset });
    const base = read.buffers[0] === undefined ? at : baseOffsetOf(read.buffers[0]);
    read.release();
    return base < at ? base : at;
  }

  /** The size of the written batches that cover this offset range. */
  bytesBetween(from: Offset, to: Offset): Promise<number> {
    return this.#log.bytesBetween(from, to);
  }

  /** Finds the first batch in [from, below) whose max timestamp is at least `timestamp`. */
  async findTimestamp(
    timestamp: number,
    upTo: Offset,
    from = offset(0),
  ): Promise<TimedBatch | undefined> {
    const found = await this.#log.findTimestamp(timestamp, from).catch(this.corruptFiles.rethrow);
    // Search the bucket second, because records move there and could otherwise slip past both searches.
    if (this.#remote !== undefined && this.#isRemote(from)) {
      const uploaded = await this.#remote.findTimestamp(timestamp, from);
      if (uploaded !== undefined) return uploaded.offset < upTo ? uploaded : undefined;
      if (this.#isResetting) return undefined;
    }
    if (found === undefined || found.baseOffset >= upTo) return undefined;
    return {
      offset: offset(Math.max(found.baseOffset, this.logStartOffset)),
      timestamp: found.maxTimestamp,
    };
  }

  truncate(to: Offset, keepCopy: boolean): Promise<void> {
    return this.#runTruncation(async () => {
      const removesAll = to === this.logStartOffset;
      // Storage truncates only at batch boundaries.
      const end = await this.#log.truncateTo(to, { keepCopy });
      if (end === to) return;
      if (end < to && !removesAll) {
        // The log is now shorter than the core believes, so fail the replica to have it reopened.
        const message = `truncation offset ${to} is inside a batch; the log now ends at ${end}`;
        return this.#fail('CORRUPT_LOG', new HighwaterError('CORRUPT_LOG', message));
      }
      // Either the log started inside a batch, or a concurrent deletion passed `to`. Nothing is
      // left to keep. A log that was closed in the meantime is left as if the process had crashed
      // here.
      if (this.#log.checkAppend(0) !== 'CLOSED') await this.#log.resetTo(to);
    });
  }

  async reset(to: Offset): Promise<void> {
    this.#isResetting = true;
    await this.#runTruncation(() => this.#log.resetTo(to));
    this.#isResetting = false;
  }

  persistVerifiedEpoch(epoch: LeaderEpoch | undefined): Promise<void> {
    const commit = this.#log.setVerifiedEpoch(epoch).finally(() => {
      if (this.#epochWrite === commit) this.#epochWrite = undefined;
    });
    this.#epochWrite = commit;
    return commit;
  }

  /**
   * Checkpoints the high watermark lazily, so a crash may lose it. Skipped during a reset, where it
   * would mark all the old records as committed, and beyond the log end, after a rejected append.
   */
  checkpointWatermark(to: Offset): void {
    if (!this.#isResetting && to <= this.logEndOffset) this.#log.setHighWatermark(to);
  }

  /** Deletes the records below `to`, at most the high watermark. Resolves to the new log start. */
  deleteRecords(to: Offset): Promise<Offset> {
    return this.#log.deleteRecords(to).catch(this.corruptFiles.rethrow);
  }

  /** Applies the topic's retention; resolves to the log start. */
  applyRetention(hold?: QueueHold): Promise<Offset> {
    return this.#log.applyRetention(this.#remote?.deletableEnd, hold);
  }

  /** Durably marks the log as damaged from this offset on. */
  markDamage(at: Offset): Promise<void> {
    return this.#log.markDamage(at);
  }

  /** Removes the damage marker once replication has refilled the log. */
  clearDamage(): Promise<void> {
    return this.#log.clearDamage();
  }

  async #runTruncation(operation: () => Promise<void>): Promise<void> {
    this.#truncations++;
    this.#truncation = operation();
    try {
      await this.#truncation;
    } catch (caught) {
      // The log was deleted or quarantined before the truncation began, and the replica has
      // stopped.
      if (HighwaterError.from(caught).code === 'UNKNOWN_PARTITION') return;
      const isFull = caught instanceof FileSystemError && caught.isFull;
      if (!isFull && !isCorruption(caught)) throw caught;
      // There is no space for the copy, or the part to keep is corrupt. The log is unchanged, and
      // is truncated again once the replica has been reopened.
      this.#truncation = undefined;
      if (isFull) this.#fail('DISK_FULL', caught);
      else this.#fail('CORRUPT_LOG', this.corruptFiles.record(caught));
      return;
    }
    this.#truncation = undefined;
    // A truncation flushes the remaining records, which may not have been stored before.
    this.#listener?.onStored(this.#log.storedEnd, this.#truncations);
  }

  #fail(code: LogFailure['code'], cause: unknown): void {
    this.#listener?.onFailure({ code, logEndOffset: this.logEndOffset, cause });
  }
}

const fresh: ProducerVerdict = { kind: 'fresh' };

/** The verdict that appends nothing, and waits for the records below `endOffset`. */
export function duplicateBelow(endOffset: Offset): ProducerVerdict {
  return { kind: 'duplicate', baseOffset: offset(Math.max(0, endOffset - 1)), endOffset };
}

/**
 * The files of a log in which reads have hit corruption, queued for a prompt scrub. Readers retry
 * constantly, so each file is queued only once unless the scrub finds nothing.
 */
class CorruptFiles {
  readonly #seen = new Set<string>();
  readonly #queue: string[] = [];
  readonly #onNew: () => void;

  constructor(onNew: () => void) {
    this.#onNew = onNew;
  }

  get hasQueued(): boolean {
    return this.#queue.length > 0;
  }

  take(): string | undefined {
    return this.#queue.pop();
  }

  /**
   * The scrub found nothing, as can happen in an active segment. Allows the file to queue again.
   */
  forget(path: string): void {
    this.#seen.delete(path);
  }

  /** The log has been repaired, so any further error is new. */
  clear(): void {
    for (const path of this.#seen) if (!this.#queue.includes(path)) this.forget(path);
  }

  /**
   * Requeues a file that could not be scrubbed or repaired. A stopped replica would not reread it.
   */
  requeue(path: string): void {
    if (!this.#queue.includes(path)) this.#queue.push(path);
    this.#onNew();
  }

  /** A rejection handler that records the error and rethrows it. */
  readonly rethrow = (caught: unknown): never => {
    throw this.record(caught);
  };

  /** Queues the file if the error indicates corruption. Returns the normalized error. */
  record(caught: unknown): HighwaterError {
    const error = normalizeError(caught);
    // A missing file may just have been truncated or deleted. The scrub will decide.
    const isMissing = caught instanceof FileSystemError && caught.isMissing;
    const path = isMissing ? caught.path : String(error.details['path']);
    if ((isMissing || error.code === 'CORRUPT_LOG') && !this.#seen.has(path)) {
      this.#seen.add(path);
      this.#queue.push(path);
      this.#onNew();
    }
    return error;
  }
}

function isCorruption(caught: unknown): boolean {
  return normalizeError(caught).code === 'CORRUPT_LOG';
}

/** Maps unreadable-disk errors to CORRUPT_LOG, including those from merely opening a file. */
function normalizeError(caught: unknown): HighwaterError {
  if (!(caught instanceof FileSystemError) || !caught.isUnreadable)
    return HighwaterError.from(caught);
  const { message, path } = caught;
  return new HighwaterError('CORRUPT_LOG', message, { cause: caught, details: { path } });
}
