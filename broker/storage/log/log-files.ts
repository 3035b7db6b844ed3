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
import type { LogContext } from '../log-context.ts';
import { logName } from '../log-key.ts';
import type { LogDamage, LogPosition } from '../log-metadata.ts';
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
import { type EpochSource, LogReader } from './log-reader.ts';

/** A live, read-only view of the owning log. */
interface LogView extends EpochSource {
  readonly key: TopicIdPartition;
  readonly folder: string;
  readonly logStartOffset: Offset;
  readonly highWatermark: Offset;
  readonly checkpointEnd: LogPosition;
  readonly damage: LogDamage | undefined;
  readonly isAbandoned: boolean;
}

export class LogFiles {
  readonly #context: LogContext;
  readonly #log: LogView;
  #loading: Promise<SegmentSet> | undefined;
  #segments: SegmentSet | undefined;
  #reader: LogReader | undefined;
  #wasLoaded = false;

  constructor(context: LogContext, log: LogView) {
    this.#context = context;
    this.#log = log;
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
    const log = this.#log;
    const loaded = await this.load().catch(ignoreDamagedLog);
    // A log that lost a file while it was loaded carries on until the scrubber notices.
    if (loaded !== undefined && log.damage === undefined) return loaded;
    const files = await listSegmentFiles(fs, log.folder);
    // A vanished file may still be open. New writes to its path must not go to that handle.
    await handles.invalidateFolders(new Set([log.folder]));
    if (!endsBefore(files, log.checkpointEnd) && !hasLostFile(loaded, files)) return this.load();
    const end = await this.#findValidEnd(files.at(-1));
    // Only a log that is marked as damaged may end up shorter than requested.
    if (to !== 'all' && to > end.offset && log.damage === undefined) return this.load();
    await indexes.remove(log.key, end.segmentBase);
    return SegmentSet.load(segmentContext(this.#context, log.key), files, end);
  }

  /** Calls `action` while no load is in flight. Loops, as a failed load may be retried at once. */
  async whenNotLoading(action: () => void): Promise<void> {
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
    if (!this.#log.isAbandoned) this.#segments?.saveActiveIndex();
    this.replace(undefined);
    this.invalidateReader();
    this.#reader = undefined;
  }

  /** Makes the next load start afresh, after a repair has changed the segments in `span`. */
  async forget(span: { baseOffset: Offset; endOffset: Offset } | undefined): Promise<void> {
    const { indexes, handles } = this.#context;
    this.#segments?.saveActiveIndex();
    if (span !== undefined) await indexes.remove(this.#log.key, span.baseOffset, span.endOffset);
    await handles.invalidateFolders(new Set([this.#log.folder]));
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
    const { key, folder } = this.#log;
    const bytes = segments.bytesAbove(from);
    // The truncation frees as much again, but metadata commits need some space until then.
    if (bytes > 0 && !space.mayUseReserve(bytes))
      throw new FileSystemError('ENOSPC', 'write', keptPath);
    const target = { keptPath, name: `${logName(key)}-${clock.wall()}` };
    await space.withReservation(bytes, () => keepCopyFrom({ fs, handles, folder }, from, target));
  }

  /** Durably deletes the files and indexes of dropped segments. Returns whether there were any. */
  async removeDropped(segments: SegmentSet): Promise<boolean> {
    const last = await segments.removeDropped();
    if (last === undefined) return false;
    void this.#context.indexes.remove(this.#log.key, 0, last.endOffset);
    await this.#context.fs.syncDirectory(this.#log.folder).catch((error: unknown) => {
      // A later sync could succeed without persisting a segment created meanwhile (rule failed-flush-is-fatal).
      if (error instanceof FileSystemError && error.errno === 'EIO') this.#context.onFatal(error);
      throw error;
    });
    return true;
  }

  async #load(): Promise<SegmentSet> {
    const { store } = this.#context;
    const { key, logStartOffset, highWatermark, checkpointEnd, isAbandoned } = this.#log;
    // The folder may already belong to a new log with the same key.
    if (isAbandoned)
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
    const segmentBase = last?.baseOffset ?? this.#log.logStartOffset;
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
