/**
 * The log of one partition replica. This file appends and reads. Everything else that can happen to a
 * log is in one of its parts, which are listed at the top of the class.
 *
 * `append` accepts batches synchronously. The `LogWriter` writes and flushes them in the background, and
 * the listener is notified once they are stored. Only stored batches count for acks and for the high
 * watermark.
 *
 * An idle log is unloaded: it has no open file, index or timer. The first append or read loads it.
 *
 * Invariant: logStartOffset <= highWatermark <= logEndOffset, and storedEnd <= logEndOffset.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { leaderEpoch, minOffset, type Offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { isMarkerBatch } from '../../../proto/records/control-batch.ts';
import { type DamagedRange, describeOffsets } from '../core/damaged-ranges.ts';
import { beginEpoch, type EpochHistory, latestEpoch } from '../core/epoch-history.ts';
import type { ProducerState } from '../core/producer-state.ts';
import { FileSystemError } from '../disk/file-system.ts';
import type { LogConfig } from '../log-config.ts';
import type { LogContext } from '../log-context.ts';
import type { LogMetadata } from '../log-metadata.ts';
import { asLogError, corruptionError } from '../segment/segment.ts';
import {
  countBytesBetween,
  searchByTimestamp,
  type TimestampMatch,
} from '../segment/segment-lookup.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import { LiveMetadata } from './live-metadata.ts';
import { type AppendRejection, LogCapacity } from './log-capacity.ts';
import { LogCheckpoints } from './log-checkpoints.ts';
import { LogFiles } from './log-files.ts';
import { LogIntegrity } from './log-integrity.ts';
import { LogOperations } from './log-operations.ts';
import { LogProducers } from './log-producers.ts';
import { emptyRead, type LogRead, type ReadRange, readFromMemory } from './log-reader.ts';
import { LogRetention } from './log-retention.ts';
import { LogRewriter } from './log-rewriter.ts';
import { LogTransactions } from './log-transactions.ts';
import { type LogFailure, LogTruncation } from './log-truncation.ts';
import { LogWriter } from './log-writer.ts';

/** An append is all or nothing. */
export type AppendResult =
  | { readonly kind: 'accepted'; readonly logEndOffset: Offset }
  | { readonly kind: 'rejected'; readonly code: AppendRejection };

/** Receives a log's events synchronously. */
export interface LogListener {
  /** The stored end advanced, or moved back because of a truncation. */
  onStored(storedEnd: Offset): void;
  /** The replica must stop leading in its current epoch (rule truncate-by-epoch). */
  onFailure(failure: LogFailure): void;
  /** Producer state has been replayed, so the last stable offset is known again. */
  onProducersReplayed?(): void;
  /** A file may be corrupt or missing. The reader gets the error too. */
  onReadFailed?(error: unknown): void;
}

export class PartitionLog {
  readonly key: TopicIdPartition;
  readonly operations = new LogOperations();
  readonly metadata: LiveMetadata;
  readonly files: LogFiles;
  readonly capacity: LogCapacity;
  readonly producers: LogProducers;
  readonly transactions: LogTransactions;
  readonly checkpoints: LogCheckpoints;
  readonly truncation: LogTruncation;
  readonly retention: LogRetention;
  readonly integrity: LogIntegrity;
  readonly rewriter: LogRewriter;
  listener: LogListener | undefined;
  readonly #context: LogContext;
  readonly #writer: LogWriter;

  /** Use `LogDirectory.create` or `LogDirectory.get` to obtain a log. */
  constructor(
    context: LogContext,
    key: TopicIdPartition,
    saved: LogMetadata,
    config: LogConfig,
    scheduleCheckpoint: () => void,
  ) {
    this.key = key;
    this.#context = context;
    const reliesOnPageCache = (): boolean => this.#writer.reliesOnPageCache;
    const owner = { key, operations: this.operations, reliesOnPageCache, scheduleCheckpoint };
    this.metadata = new LiveMetadata(context, saved, config, owner);
    this.integrity = new LogIntegrity(this);
    this.files = new LogFiles(context, this, scheduleCheckpoint);
    this.#writer = new LogWriter(context, this);
    this.transactions = new LogTransactions(context.store, this);
    this.producers = new LogProducers(context, this);
    this.capacity = new LogCapacity(context, this, this.#writer);
    this.checkpoints = new LogCheckpoints(context, this, this.#writer);
    this.truncation = new LogTruncation(context, this, this.#writer);
    this.retention = new LogRetention(context, this, this.#writer);
    this.rewriter = new LogRewriter(context, this, this.#writer);
  }

  get logStartOffset(): Offset {
    return this.metadata.logStartOffset;
  }

  /** The exclusive end of the accepted batches. */
  get logEndOffset(): Offset {
    return this.#writer.logEndOffset;
  }

  /** The exclusive end of the batches that are durable under the topic's flush policy. */
  get storedEnd(): Offset {
    return this.#writer.storedEnd;
  }

  get highWatermark(): Offset {
    return this.metadata.highWatermark;
  }

  get epochs(): EpochHistory {
    return this.metadata.epochs;
  }

  get isClosed(): boolean {
    return this.operations.isClosed;
  }

  /** Persisted with the next checkpoint, so the value may be lower after a crash. */
  setHighWatermark(to: Offset): void {
    const { metadata } = this;
    if (to === metadata.highWatermark) return;
    metadata.highWatermark = to;
    if (metadata.hasTransactions) this.transactions.onHighWatermark();
    metadata.markChanged();
  }

  /** Appends one batch per buffer. The caller has validated them and stamped offset and epoch. */
  append(batches: readonly Buffer[]): AppendResult {
    const { metadata, producers } = this;
    let totalBytes = 0;
    for (const batch of batches) totalBytes += batch.length;
    const content = batches.every(isMarkerBatch) ? 'markers' : 'records';
    const code = this.capacity.rejectionOf(totalBytes, content);
    if (code !== undefined) return { kind: 'rejected', code };
    this.#context.space.use(totalBytes);

    const state = producers.load();
    invariant(state !== undefined, 'producer state is loaded before an append');
    const nowMs = this.#context.clock.wall();
    const epochBefore = latestEpoch(metadata.epochs);
    for (const bytes of batches) this.#appendBatch(bytes, state, nowMs);
    producers.onApplied(state);
    // Recovery needs the saved history to tell a new epoch from a damaged one, so the batches wait for it.
    // Setting the active flag saves it too, and `save` itself reports a failure.
    if (latestEpoch(metadata.epochs) !== epochBefore && metadata.isActive)
      this.#writer.exclusive(() => metadata.save()).catch(() => undefined);
    metadata.markChanged();
    return { kind: 'accepted', logEndOffset: this.logEndOffset };
  }

  #appendBatch(bytes: Buffer, producers: ProducerState, nowMs: number): void {
    const { metadata, logEndOffset } = this;
    const header = readBatchHeader(bytes, 0);
    invariant(
      header.kind === 'batch' && header.byteLength === bytes.length,
      'an appended buffer holds exactly one batch',
    );
    const { baseOffset, lastOffset, maxTimestamp } = header;
    if (baseOffset !== logEndOffset)
      invariant(false, `batch offset ${baseOffset} must equal log end offset ${logEndOffset}`);
    const epoch = leaderEpoch(header.leaderEpoch);
    if (epoch !== latestEpoch(metadata.epochs))
      metadata.epochs = beginEpoch(metadata.epochs, epoch, baseOffset);
    const isValid = producers.applyBatch(bytes, header, nowMs);
    invariant(isValid, 'an appended control batch is a transaction marker');
    this.#writer.enqueue({ bytes, baseOffset, endOffset: lastOffset + 1, maxTimestamp });
  }

  /** Reads whole batches, starting with the one that contains `from`. Synchronous if cached. */
  read(range: ReadRange): LogRead | Promise<LogRead> {
    const { from, maxBytes, upTo } = range;
    const { tail, logEndOffset } = this.#writer;
    if (from < this.logStartOffset || from > logEndOffset)
      return Promise.reject(outOfRange(from, this));
    if (from >= upTo || from === logEndOffset) return emptyRead(from);
    if (tail.contains(from)) return readFromMemory(tail.read(from, maxBytes, upTo), from);
    const inline = range.mayReadInline === true ? this.#tryReadInline(range) : undefined;
    return inline ?? this.#readFromDisk(range);
  }

  /** Whether a read at this offset is served from the tail cache. */
  isInMemory(from: Offset): boolean {
    return this.#writer.tail.contains(from);
  }

  /** Finds the first batch, from offset `from` on, that has a record at or after `timestamp`. */
  async findTimestamp(timestamp: number, from = 0): Promise<TimestampMatch | undefined> {
    const { tail, writtenEnd } = this.#writer;
    // Search unwritten batches in memory. Waiting for their write could hang on a full disk.
    const unwritten = tail.firstSince(timestamp, Math.max(from, writtenEnd));
    const segments = await this.#loadForRead().catch((error: unknown) => {
      throw this.#onReadFailed(error);
    });
    for (;;) {
      const start = this.logStartOffset;
      try {
        const search = () =>
          searchByTimestamp(this.#context.handles, segments, timestamp, Math.max(start, from));
        return (await segments.retryIfSwapped(search)) ?? unwritten;
      } catch (error) {
        // If a concurrent deletion may have removed the file, search the remaining segments.
        if (this.logStartOffset <= start) throw this.#onReadFailed(error);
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

  #tryReadInline({ from, maxBytes, upTo }: ReadRange): LogRead | undefined {
    const segments = this.files.loaded;
    if (segments === undefined) return undefined;
    this.files.markUsed();
    const written = { from, maxBytes, upTo: minOffset(upTo, this.#writer.writtenEnd) };
    return this.files.readerFor(segments).tryReadInline(written);
  }

  async #readFromDisk({ from, maxBytes, upTo, mayReadInline }: ReadRange): Promise<LogRead> {
    const damaged = this.integrity.damagedRanges.find(
      (each) => from < each.to && each.from < each.to,
    );
    if (damaged !== undefined && damaged.from <= from)
      throw this.#onReadFailed(damagedRangeError(damaged));
    try {
      const reader = this.files.readerFor(await this.#loadForRead());
      // Unwritten batches exist only in the tail cache.
      const end = minOffset(minOffset(upTo, damaged?.from ?? upTo), this.#writer.writtenEnd);
      return await reader.read({ from, maxBytes, upTo: end, mayReadInline });
    } catch (error) {
      // A concurrent deletion may have removed the file.
      throw from < this.logStartOffset ? outOfRange(from, this) : this.#onReadFailed(error);
    }
  }

  #loadForRead(): Promise<SegmentSet> {
    this.files.markUsed();
    return this.files.load();
  }

  /**
   * Returns the error for the reader. A permission error is fatal, as it is for writes. Otherwise this
   * node would remain the leader and fail every read, while other replicas could serve the records.
   */
  #onReadFailed(error: unknown): HighwaterError {
    this.listener?.onReadFailed?.(error);
    if (!(error instanceof FileSystemError && error.isDenied)) return asLogError(error);
    const fatal = new HighwaterError('STORAGE_ERROR', error.message, { cause: error });
    this.#context.onFatal(fatal);
    return fatal;
  }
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
