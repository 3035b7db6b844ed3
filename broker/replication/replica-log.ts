/**
 * The log as a replica uses it: the storage's words in the core's words.
 *
 * Progress that was made before a cut says nothing after it, so none is told while a cut is under way.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import type { EpochHistory } from '../storage/core/epoch-history.ts';
import type { LogRead } from '../storage/log/log-reader.ts';
import type { LogFailure, LogListener, PartitionLog } from '../storage/log/partition-log.ts';
import type { LogConfig } from '../storage/log-config.ts';
import { BadFiles, isDamage } from './bad-files.ts';
import { baseOffsetOf } from './batch-offsets.ts';
import type { ProducerVerdict } from './core/inputs.ts';
import { cutExactly } from './exact-cut.ts';

/** A range of offsets to read, and at most how many bytes of it. */
export interface ReadRange {
  /** At least one batch is returned even if it is larger. */
  readonly maxBytes: number;
  /** No batch that begins at or above this is returned. */
  readonly below: Offset;
}

export interface ReplicaLogListener {
  stored(end: Offset, cuts: number): void;
  failed(failure: LogFailure): void;
  /** A reader has met a bad file. */
  troubled(): void;
}

/** Unstored bytes above which the sender is asked to wait. */
const backlogBytes = 16 * 1024 * 1024;

export class ReplicaLog implements LogListener {
  readonly badFiles = new BadFiles(() => this.#listener?.troubled());
  /** Of a log that was opened with bad bytes in it: what lies behind may be lost. */
  readonly goodEnd: number;
  /** The cut that is under way; only read by others. */
  cutting: Promise<void> | undefined;
  /** The last commit of `verifiedEpoch`, while that is ahead of the disk; only read by others. */
  verifying: Promise<void> | undefined;
  readonly #log: PartitionLog;
  #cuts = 0;
  #beginsAnew = false;
  #listener: ReplicaLogListener | undefined;

  constructor(log: PartitionLog) {
    this.#log = log;
    const { damage } = log;
    this.goodEnd = damage !== undefined && damage.at < log.logEndOffset ? damage.at : Infinity;
  }

  /** Begins to tell one listener what becomes of the log. */
  listen(listener: ReplicaLogListener): void {
    this.#listener = listener;
    this.#log.setListener(this);
  }

  onStored(storedEnd: Offset): void {
    if (this.cutting === undefined) this.#listener?.stored(storedEnd, this.#cuts);
  }

  onFailure(failure: LogFailure): void {
    if (failure.code === 'DAMAGED_LOG') this.badFiles.note(failure.cause);
    this.#listener?.failed(failure);
  }

  get startOffset(): Offset {
    return this.#log.logStartOffset;
  }

  /** The end of what was accepted. */
  get endOffset(): Offset {
    return this.#log.logEndOffset;
  }

  get storedEnd(): Offset {
    return this.#log.storedEnd;
  }

  get verifiedEpoch(): LeaderEpoch {
    return this.#log.verifiedEpoch ?? leaderEpoch(0);
  }

  get isDamaged(): boolean {
    return this.#log.damage !== undefined;
  }

  /** The epochs that have records, as the core counts them. */
  get history(): EpochHistory {
    return this.#log.epochs;
  }

  /**
   * The sender should wait: what was accepted here, or by all logs of this node, is not written yet. What
   * comes from a leader cannot be refused later without the replica falling out.
   */
  get isBacklogged(): boolean {
    return this.#isBehind || this.#log.nodeBacklog.isHalfUsed;
  }

  /** Resolves when writing has caught up, or has failed. */
  drained(): Promise<void> {
    return this.#log.nodeBacklog.whenHalfFree(() => !this.#isBehind);
  }

  get unstoredBytes(): number {
    return this.#log.unstoredBytes;
  }

  get #isBehind(): boolean {
    return this.unstoredBytes > backlogBytes;
  }

  /** The topic's settings have changed. */
  configure(config: LogConfig): void {
    this.#log.configure(config);
  }

  /** Why a batch of this size cannot be taken now; definite, since nothing is appended. */
  checkAppend(bytes: number): 'DISK_FULL' | 'OVERLOADED' | 'STORAGE_ERROR' | 'CLOSED' | undefined {
    return this.cutting === undefined ? this.#log.checkAppend(bytes) : 'OVERLOADED';
  }

  /** What a leader has sent can be taken; otherwise it is asked for again, once more is stored. */
  hasRoomFor(bytes: number): boolean {
    return this.#log.hasCapacityFor(bytes);
  }

  /**
   * What idempotence says of a batch, after every earlier append. Nothing while a cut is asked for: until the
   * log comes to it, it knows batches that are about to go, and a retry of one would be taken for written.
   */
  checkSequence(header: BatchHeader): ProducerVerdict | undefined {
    if (header.producerId < 0) return fresh;
    if (this.cutting !== undefined) return undefined;
    const verdict = this.#log.checkSequence(header);
    if (verdict === undefined) return undefined;
    if (verdict.kind === 'append') return fresh;
    if (verdict.kind === 'reject') return { kind: 'refused', code: verdict.code };
    const { baseOffset, lastOffset } = verdict.batch;
    return { kind: 'duplicate', baseOffset: offset(baseOffset), endOffset: offset(lastOffset + 1) };
  }

  /** Takes whole batches that continue the log, one a buffer. They were checked and there is room. */
  append(batches: readonly Buffer[]): void {
    const result = this.#log.append(batches);
    if (result.kind === 'accepted') return;
    const cause = new HighwaterError(result.code, 'an append that had been promised was refused');
    this.#fail(result.code === 'DISK_FULL' ? 'DISK_FULL' : 'STORAGE_ERROR', cause);
  }

  /** Durable before anything that is appended under it is (rule B1.9). */
  beginEpoch(epoch: LeaderEpoch): Promise<void> {
    return this.#log.beginEpoch(epoch);
  }

  /** Batches from the one that holds `from`: at once from memory, else from the files, checked. */
  read(from: Offset, range: ReadRange): readonly Buffer[] | Promise<readonly Buffer[]> {
    const found = this.borrow(from, range);
    return found instanceof Promise ? found.then((read) => read.buffers) : found.buffers;
  }

  /** The same for a reader that can tell when nothing refers to the batches any more. */
  borrow(from: Offset, { maxBytes: bytesMax, below }: ReadRange): LogRead | Promise<LogRead> {
    try {
      const found = this.#log.read({ from, maxBytes: bytesMax, upTo: below });
      return found instanceof Promise ? found.catch(this.badFiles.pass) : found;
    } catch (error) {
      // Retention may pass a reader between its decision and its read.
      return Promise.reject(HighwaterError.from(error));
    }
  }

  isInMemory(from: Offset): boolean {
    return this.#log.isInMemory(from);
  }

  /** The base of the batch that holds an offset, which may lie below the start of the log. */
  async baseOf(at: Offset): Promise<Offset> {
    if (at >= this.endOffset) return at;
    const read = await this.borrow(at, { maxBytes: 1, below: this.endOffset });
    const base = read.buffers[0] === undefined ? at : baseOffsetOf(read.buffers[0]);
    read.release();
    return base < at ? base : at;
  }

  /** Bytes of the written batches that hold these offsets. */
  bytesBetween(from: Offset, to: Offset): Promise<number> {
    return this.#log.bytesBetween(from, to);
  }

  /**
   * Where reading from a timestamp begins: the batch that holds the first record of it or later, if
   * that lies below an offset. Records are not decoded here; readers skip what is older inside it.
   */
  async findTimestamp(
    timestamp: number,
    below: Offset,
  ): Promise<{ readonly offset: Offset; readonly timestamp: number } | undefined> {
    const found = await this.#log.findTimestamp(timestamp).catch(this.badFiles.pass);
    if (found === undefined || found.baseOffset >= below) return undefined;
    return {
      offset: offset(Math.max(found.baseOffset, this.startOffset)),
      timestamp: found.maxTimestamp,
    };
  }

  truncate(to: Offset, isKeptAside: boolean): Promise<void> {
    return this.#cut(async () => {
      const end = await cutExactly(this.#log, to, isKeptAside);
      if (end === undefined) return;
      // The leader named a place inside a batch. The log is shorter than the core believes: both begin anew.
      const cause = new HighwaterError('DAMAGED_LOG', `The cut at ${to} fell to offset ${end}.`);
      this.#fail('DAMAGED_LOG', cause);
    });
  }

  async reset(to: Offset): Promise<void> {
    this.#beginsAnew = true;
    await this.#cut(() => this.#log.resetTo(to));
    this.#beginsAnew = false;
  }

  persistVerifiedEpoch(epoch: LeaderEpoch | undefined): Promise<void> {
    const commit = this.#log.setVerifiedEpoch(epoch).finally(() => {
      if (this.verifying === commit) this.verifying = undefined;
    });
    this.verifying = commit;
    return commit;
  }

  /**
   * Remembered lazily: a crash may lose it. That of a log that begins anew comes with its new start: beside the
   * old records it would say that all of them are committed. One behind the end came with refused batches.
   */
  checkpointWatermark(to: Offset): void {
    if (!this.#beginsAnew && to <= this.endOffset) this.#log.setHighWatermark(to);
  }

  /** Records below are gone when it resolves; to the new start. Not above the watermark. */
  deleteRecords(to: Offset): Promise<Offset> {
    return this.#log.deleteRecords(to).catch(this.badFiles.pass);
  }

  /** Applies the topic's retention; resolves to the log start. */
  retain(): Promise<Offset> {
    return this.#log.applyRetention();
  }

  /** Bytes from an offset on are bad; durable when it resolves. */
  markDamage(at: Offset): Promise<void> {
    return this.#log.markDamage(at);
  }

  /** Replication has refilled what was damaged. */
  clearDamage(): Promise<void> {
    return this.#log.clearDamage();
  }

  async #cut(cut: () => Promise<void>): Promise<void> {
    this.#cuts++;
    this.cutting = cut();
    try {
      await this.cutting;
    } catch (caught) {
      // The log was deleted or set aside before the cut had opened it, and the replica has ended.
      if (HighwaterError.from(caught).code === 'UNKNOWN_PARTITION') return;
      const isFull = caught instanceof FileSystemError && caught.isFull;
      if (!isFull && !isDamage(caught)) throw caught;
      // What would be kept aside finds no room, or bytes before the cut are lost: the log is as it was, and is
      // cut once there is room, or the damage was found.
      this.cutting = undefined;
      if (isFull) this.#fail('DISK_FULL', caught);
      else this.#fail('DAMAGED_LOG', this.badFiles.note(caught));
      return;
    }
    this.cutting = undefined;
    // A cut flushes what it leaves, which may have been stored never before.
    this.#listener?.stored(this.#log.storedEnd, this.#cuts);
  }

  #fail(code: LogFailure['code'], cause: unknown): void {
    this.#listener?.failed({ code, logEndOffset: this.endOffset, cause });
  }
}

const fresh: ProducerVerdict = { kind: 'fresh' };
