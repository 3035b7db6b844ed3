/**
 * The files of one log. They are loaded on first use and shared by the writer, readers and cleaner
 * until the log is unloaded.
 *
 * At most one load runs at a time, because loading trims files. A load that fails with an I/O error
 * is retried by the next caller, except that a failed sync is fatal (rule failed-flush-is-fatal). A CORRUPT_LOG
 * failure is remembered until a truncation or a repair changes the files.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { FileSystemError } from '../disk/file-system.ts';
import { type LogContext, logFolderPath } from '../log-context.ts';
import { logName } from '../log-key.ts';
import type { LogPosition } from '../log-metadata.ts';
import { LogChanges } from '../log-store.ts';
import {
  endsBefore,
  keepCopyFrom,
  listSegmentFiles,
  type SegmentFile,
  trimFiles,
} from '../segment/segment-files.ts';
import { scanFile } from '../segment/segment-scan.ts';
import { SegmentSet, segmentContext } from '../segment/segment-set.ts';
import { finishSwaps } from '../segment/segment-swap.ts';
import type { LiveMetadata } from './live-metadata.ts';
import type { LogIntegrity } from './log-integrity.ts';
import type { LogOperations } from './log-operations.ts';
import { type EpochSource, LogReader } from './log-reader.ts';

/** What every part of a log may use. */
export interface LoadableLog {
  readonly key: TopicIdPartition;
  readonly logEndOffset: Offset;
  readonly operations: LogOperations;
  readonly metadata: LiveMetadata;
  readonly integrity: LogIntegrity;
  readonly files: LogFiles;
}

export class LogFiles {
  readonly folder: string;
  /** Call before a load, so that the checkpointer unloads the log again once it is quiet. */
  readonly markUsed: () => void;
  /** Increases whenever the same offsets may come to hold different records, as after a truncation. */
  generation = 0;
  readonly #context: LogContext;
  readonly #log: LoadableLog & EpochSource;
  #loading: Promise<SegmentSet> | undefined;
  #segments: SegmentSet | undefined;
  #reader: LogReader | undefined;
  #wasLoaded = false;
  #rewrites = 0;

  constructor(context: LogContext, log: LoadableLog & EpochSource, markUsed: () => void) {
    this.folder = logFolderPath(context, log.key);
    this.markUsed = markUsed;
    this.#context = context;
    this.#log = log;
  }

  /** The total size of the segments. */
  get bytes(): number {
    return this.#segments?.bytes ?? this.#log.metadata.bytes;
  }

  /** The largest timestamp in the oldest segment, or -1 if that is not known without reading it. */
  get oldestTimestamp(): number {
    return this.#segments?.oldestTimestamp ?? this.#log.metadata.oldestTimestamp;
  }

  /** The bytes above the checkpoint end, which recovery would have to scan. */
  get unflushedBytes(): number {
    return this.#segments?.bytesAbove(this.#log.metadata.checkpointEnd) ?? 0;
  }

  get activeSegmentBase(): Offset {
    return this.#segments?.active.baseOffset ?? this.#log.metadata.checkpointEnd.segmentBase;
  }

  /** Changes before and after stored batches are truncated, compacted or replaced. */
  get rewrites(): number {
    return this.#rewrites;
  }

  async rewrite<Result>(rewrite: () => Promise<Result>): Promise<Result> {
    this.#rewrites++;
    try {
      return await rewrite();
    } finally {
      this.#rewrites++;
    }
  }

  /** Records what retention needs to know about an unloaded log. Returns whether it changed. */
  recordSizeAndAge(segments: SegmentSet): boolean {
    const { metadata } = this.#log;
    const { bytes, oldestTimestamp } = metadata;
    metadata.bytes = segments.bytes;
    metadata.oldestTimestamp = segments.oldestTimestamp ?? oldestTimestamp;
    return metadata.bytes !== bytes || metadata.oldestTimestamp !== oldestTimestamp;
  }

  /** If the checkpoint end is the end of a sealed segment, expresses it as the start of the next. */
  moveCheckpointEndToNextSegment(segments: SegmentSet): void {
    const { metadata } = this.#log;
    const { offset } = metadata.checkpointEnd;
    if (segments.floor(offset)?.baseOffset === offset)
      metadata.checkpointEnd = { offset, segmentBase: offset, position: 0 };
  }

  /** The segments, if they are loaded. */
  get loaded(): SegmentSet | undefined {
    return this.#segments;
  }

  load(): Promise<SegmentSet> {
    this.#loading ??= this.#context.loads
      .run(() => this.#load())
      .catch((error: unknown) => this.#onLoadFailed(error));
    return this.#loading;
  }

  /**
   * Returns the segments to truncate at `to`. Requires exclusive access to the writer.
   *
   * If a segment is missing or too short, this opens what is left, which is enough to truncate it.
   * That set does not match the metadata yet, so the caller passes it to `replace` only afterwards.
   */
  async loadForTruncation(to: Offset | 'all'): Promise<SegmentSet> {
    const { fs, handles, indexes } = this.#context;
    const { key, metadata } = this.#log;
    const loaded = await this.load().catch(ignoreDamagedLog);
    // A log that lost a file while it was loaded carries on until the scrubber notices.
    if (loaded !== undefined && metadata.damage === undefined) return loaded;
    const files = await listSegmentFiles(fs, this.folder);
    // A vanished file may still be open. New writes to its path must not go to that handle.
    await handles.invalidateFolders(new Set([this.folder]));
    if (!endsBefore(files, metadata.checkpointEnd) && !hasLostFile(loaded, files))
      return this.load();
    const end = await this.#findValidEnd(files.at(-1));
    // Only a log that is marked as damaged may end up shorter than requested.
    if (to !== 'all' && to > end.offset && metadata.damage === undefined) return this.load();
    await indexes.remove(key, end.segmentBase);
    return SegmentSet.load(segmentContext(this.#context, key), files, end);
  }

  /** Calls `action` while no load is in flight. Loops, as a failed load may be retried at once. */
  async whenNotLoading(action: () => unknown): Promise<void> {
    let awaited: Promise<SegmentSet> | undefined;
    while (this.#loading !== awaited) {
      awaited = this.#loading;
      await awaited?.catch(() => undefined);
    }
    action();
  }

  /** Switches to another segment set. No load may be in flight. */
  replace(segments: SegmentSet | undefined): void {
    if (this.#segments !== segments) this.#segments?.release();
    this.#segments = segments;
    this.#loading = segments && Promise.resolve(segments);
  }

  unload(): void {
    if (!this.#log.operations.isAbandoned) this.#segments?.saveActiveIndex();
    this.replace(undefined);
    this.invalidateReader();
    this.#reader = undefined;
  }

  /** Makes the next load start afresh, after a repair has changed the segments in `span`. */
  async forget(span: { baseOffset: Offset; endOffset: Offset } | undefined): Promise<void> {
    const { indexes, handles } = this.#context;
    this.#segments?.saveActiveIndex();
    if (span !== undefined) await indexes.remove(this.#log.key, span.baseOffset, span.endOffset);
    await handles.invalidateFolders(new Set([this.folder]));
    await this.whenNotLoading(() => this.replace(undefined));
    this.invalidateReader();
  }

  /** A reader is tied to one segment set, and a reloaded log has a new one. */
  readerFor(segments: SegmentSet): LogReader {
    if (this.#reader?.segments !== segments) {
      this.#reader?.invalidate();
      this.#reader = new LogReader(this.#context, segments, this.#log);
    }
    return this.#reader;
  }

  invalidateReader(): void {
    this.#reader?.invalidate();
  }

  dropReadAhead(): void {
    this.#reader?.dropReadAhead();
  }

  /** Copies the bytes that a truncation at `from` will remove to the `kept` directory. */
  async keepCopy(segments: SegmentSet, from: LogPosition): Promise<void> {
    const { fs, handles, space, keptPath, clock } = this.#context;
    const { folder } = this;
    const bytes = segments.bytesAbove(from);
    // The truncation frees as much again, but metadata commits need some space until then.
    if (bytes > 0 && !space.mayUseReserve(bytes))
      throw new FileSystemError('ENOSPC', 'write', keptPath);
    const target = { keptPath, name: `${logName(this.#log.key)}-${clock.wall()}` };
    await space.withReservation(bytes, () => keepCopyFrom({ fs, handles, folder }, from, target));
  }

  /** Durably deletes the files and indexes of dropped segments. */
  async removeDropped(segments: SegmentSet): Promise<void> {
    const last = await segments.removeDropped();
    if (last === undefined) return;
    void this.#context.indexes.remove(this.#log.key, 0, last.endOffset);
    await this.#context.fs.syncDirectory(this.folder).catch((error: unknown) => {
      // A later sync could succeed without persisting a segment created meanwhile (rule failed-flush-is-fatal).
      if (error instanceof FileSystemError && error.errno === 'EIO') this.#context.onFatal(error);
      throw error;
    });
    // If the timestamp is unknown, the next retention run looks it up.
    this.#log.metadata.oldestTimestamp = segments.oldestTimestamp ?? -1;
  }

  async #load(): Promise<SegmentSet> {
    const { store } = this.#context;
    const { key, metadata, operations } = this.#log;
    const { logStartOffset, highWatermark, checkpointEnd } = metadata;
    // The folder may already belong to a new log with the same key.
    if (operations.isAbandoned)
      throw new HighwaterError(
        'UNKNOWN_PARTITION',
        `log ${logName(key)} was removed from this broker`,
      );
    const context = segmentContext(this.#context, key);
    // Clean up after an interrupted compaction on the first load only. Later, a `.cleaned` file may
    // belong to a running pass.
    const listed =
      this.#wasLoaded || checkpointEnd.offset === 0 ? undefined : await finishSwaps(context);
    this.#wasLoaded = true;
    // Bytes past the checkpoint end were written by a process that died before acknowledging them.
    const removeTo = store.removableTo(key, logStartOffset, highWatermark);
    const files = await trimFiles(context, { removeTo, end: checkpointEnd }, listed);
    try {
      this.#segments = await SegmentSet.load(
        context,
        store.markOldCopies(key, files),
        checkpointEnd,
      );
    } catch (error) {
      // Set the active flag so that the next startup recovers this log.
      if (HighwaterError.from(error).code === 'CORRUPT_LOG')
        await store.commit(new LogChanges().markActive(key));
      throw error;
    }
    return this.#segments;
  }

  #onLoadFailed(error: unknown): never {
    if (error instanceof FileSystemError) {
      const isSync = error.operation === 'sync' || error.operation === 'sync-directory';
      if (isSync) this.#context.onFatal(error);
      else this.#loading = undefined;
    }
    throw error;
  }

  async #findValidEnd(last: SegmentFile | undefined): Promise<LogPosition> {
    const segmentBase = last?.baseOffset ?? this.#log.metadata.logStartOffset;
    if (last === undefined) return { offset: segmentBase, segmentBase, position: 0 };
    const whole = { from: 0, to: last.bytes, nextOffset: segmentBase, epoch: -1 };
    const range = { ...whole, checkCrc: true, stopAtUnreadable: true };
    const end = await scanFile(this.#context.handles, last.path, range, () => 'continue');
    return { offset: offset(end.nextOffset ?? segmentBase), segmentBase, position: end.position };
  }
}

/** A `catch` handler that swallows CORRUPT_LOG and rethrows anything else. */
export function ignoreDamagedLog(error: unknown): undefined {
  if (HighwaterError.from(error).code !== 'CORRUPT_LOG') throw error;
}

/** Whether the file of a loaded, non-empty segment has disappeared. */
function hasLostFile(loaded: SegmentSet | undefined, files: readonly SegmentFile[]): boolean {
  const bases = new Set(files.map(({ baseOffset }) => baseOffset));
  return (
    loaded?.all().some(({ baseOffset, bytes }) => bytes > 0 && !bases.has(baseOffset)) ?? false
  );
}
