/**
 * The ordered segments of one loaded log, with their lazily built indexes. Each segment begins at
 * the offset where the previous one ends.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';
import { batchHeaderBytes, layout } from '../../../proto/records/batch-layout.ts';
import { readInt64 } from '../../../proto/records/int64.ts';
import { type IndexEntry, SparseIndex } from '../core/sparse-index.ts';
import { type LogContext, logFolderPath } from '../log-context.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { IndexedSegment } from './index-store.ts';
import {
  ActiveSegment,
  bytesBelow,
  type SealedSegment,
  type Segment,
  sumBytes,
} from './segment.ts';
import { type LogFolder, type SegmentFile, segmentFileName } from './segment-files.ts';
import { ignoreUnreadable, readFully, scanFile } from './segment-scan.ts';

interface SegmentContext extends LogFolder, Pick<LogContext, 'indexes' | 'indexScans' | 'space'> {
  readonly key: TopicIdPartition;
}

export function segmentContext(context: LogContext, key: TopicIdPartition): SegmentContext {
  const { fs, handles, indexes, indexScans, space } = context;
  return { fs, handles, indexes, indexScans, space, key, folder: logFolderPath(context, key) };
}

export class SegmentSet {
  readonly #context: SegmentContext;
  readonly #sealed: SealedSegment[];
  #active: ActiveSegment;
  #dropped: SealedSegment[] = [];
  #version = 0;
  /** Resolves when the swap in progress has finished. */
  #pendingSwap: Promise<unknown> | undefined;
  /** The number of index scans that are running or queued. */
  #indexing = 0;
  #isReleased = false;

  private constructor(context: SegmentContext, sealed: SealedSegment[], active: ActiveSegment) {
    this.#context = context;
    this.#sealed = sealed;
    this.#active = active;
  }

  /** Loads a log whose end is known, from a checkpoint or from recovery. */
  static async load(
    context: SegmentContext,
    files: readonly SegmentFile[],
    end: LogPosition,
  ): Promise<SegmentSet> {
    const sealed: SealedSegment[] = [];
    let active: ActiveSegment | undefined;
    for (const [at, file] of files.entries()) {
      if (file.baseOffset < end.segmentBase) {
        const endOffset = files[at + 1]?.baseOffset ?? end.segmentBase;
        sealed.push({ kind: 'sealed', ...file, endOffset, index: undefined });
      } else if (file.baseOffset === end.segmentBase) {
        active = await loadActive(context, file, end);
      }
      // Files past the end hold only unacknowledged data. Recovery deletes them.
    }
    if (active === undefined && end.position > 0) throw shortFileError(context.folder, end, 0);
    active ??= emptySegment(context, end.offset);
    return new SegmentSet(context, sealed, active);
  }

  get active(): ActiveSegment {
    return this.#active;
  }

  /** Increases at the start and end of each swap, which invalidates earlier byte positions. */
  get version(): number {
    return this.#version;
  }

  /** The end of the written batches. */
  get end(): LogPosition {
    const { endOffset, baseOffset, bytes } = this.#active;
    return { offset: endOffset, segmentBase: baseOffset, position: bytes };
  }

  /** A snapshot of the sealed segments, oldest first. */
  sealed(): readonly SealedSegment[] {
    return [...this.#sealed];
  }

  /** A snapshot of all segments, oldest first. */
  all(): readonly Segment[] {
    return [...this.#sealed, this.#active];
  }

  get sealedCount(): number {
    return this.#sealed.length;
  }

  get bytes(): number {
    return this.#active.bytes + sumBytes(this.#sealed);
  }

  bytesAbove(point: LogPosition): number {
    let bytes = 0;
    for (const segment of this.all()) bytes += segment.bytes - bytesBelow(segment, point);
    return bytes;
  }

  /** The last segment whose base offset is at or below `at`. */
  floor(at: number): Segment | undefined {
    if (at >= this.#active.baseOffset) return this.#active;
    const sealed = this.#sealed;
    const after = binarySearch(sealed.length, (index) => (sealed[index]?.baseOffset ?? 0) <= at);
    return sealed[after - 1];
  }

  /** Seals the active segment and starts a new one. Returns the previous active segment. */
  roll(): ActiveSegment {
    const full = this.#active;
    invariant(full.bytes > 0, 'an empty segment must not be rolled');
    const sealed = full.seal();
    this.#sealed.push(sealed);
    this.#saveIndex(sealed);
    this.#active = emptySegment(this.#context, full.endOffset);
    return full;
  }

  /** Drops the segments that lie entirely below `start`. `removeDropped` deletes their files. */
  dropBelow(start: number): void {
    let count = 0;
    while ((this.#sealed[count]?.endOffset ?? Number.POSITIVE_INFINITY) <= start) count++;
    this.#dropped = this.#dropped.concat(this.#sealed.splice(0, count));
  }

  /**
   * Deletes the files of dropped segments, including those left by a failed attempt, and returns
   * the last one. Goes oldest first, because a gap would look like data loss.
   */
  async removeDropped(): Promise<SealedSegment | undefined> {
    for (const { path } of this.#dropped) await this.#context.handles.remove(path);
    return this.#dropped.splice(0).at(-1);
  }

  /**
   * Replaces sealed segments with one that spans the same offsets, calling `swapFiles` to do so on
   * disk. Returns false, without changing anything, if the old segments are no longer present.
   */
  async swap(
    old: readonly { readonly baseOffset: Offset; readonly bytes: number }[],
    replacement: SealedSegment,
    swapFiles: () => Promise<void>,
  ): Promise<boolean> {
    const at = this.#sealed.findIndex((segment) => segment.baseOffset === replacement.baseOffset);
    const present = at < 0 ? [] : this.#sealed.slice(at, at + old.length);
    const isPresent = old.every(
      (segment, index) =>
        segment.baseOffset === present[index]?.baseOffset &&
        segment.bytes === present[index]?.bytes,
    );
    if (!isPresent || present.at(-1)?.endOffset !== replacement.endOffset) return false;
    this.#version++;
    const swapping = swapFiles();
    this.#pendingSwap = swapping.catch(() => undefined);
    await swapping;
    const { key, indexes } = this.#context;
    this.#sealed.splice(at, old.length, replacement);
    void indexes.remove(key, replacement.baseOffset, replacement.endOffset);
    this.#saveIndex(replacement);
    this.#version++;
    this.#pendingSwap = undefined;
    return true;
  }

  /** True while the files may not match the segments. */
  get isSwapping(): boolean {
    return this.#pendingSwap !== undefined;
  }

  /** Runs `lookup`, and repeats it if a swap overlapped it. */
  async retryIfSwapped<Found>(lookup: () => Promise<Found>): Promise<Found> {
    for (;;) {
      await this.#pendingSwap;
      const { version } = this;
      try {
        const found = await lookup();
        if (version === this.version) return found;
      } catch (error) {
        if (version === this.version) throw error;
      }
    }
  }

  /** Updates the set after the files have been truncated to `end`. */
  truncateTo(end: LogPosition): void {
    this.#active.release();
    while ((this.#sealed.at(-1)?.baseOffset ?? -1) >= end.segmentBase) {
      const last = this.#sealed.pop();
      if (last !== undefined && last.baseOffset === end.segmentBase) {
        this.#active = reopenAsActive(this.#context, last, end);
        return;
      }
    }
    this.#active =
      this.#active.baseOffset === end.segmentBase
        ? reopenAsActive(this.#context, this.#active, end)
        : emptySegment(this.#context, end.offset);
  }

  /** Resets the set to one empty segment, after all files have been deleted. */
  restart(end: LogPosition): void {
    this.#active.release();
    this.#sealed.length = 0;
    this.#dropped = []; // Their names may be used again.
    this.#active = emptySegment(this.#context, end.offset);
  }

  /** Returns the index of the whole segment, scanning the file if necessary. */
  async fullIndex(segment: Segment): Promise<SparseIndex> {
    await this.#extend(segment, firstEntry(segment));
    return knownIndex(this.#context, segment);
  }

  /**
   * Returns undefined if corruption ended the index early, since the rest may hold any timestamp.
   */
  async findLargestTimestamp(segment: Segment): Promise<number | undefined> {
    const { indexes, key } = this.#context;
    const persisted = segment.index
      ? undefined
      : await indexes.largestTimestampYielding(key, segment);
    if (persisted !== undefined) return persisted;
    const index = await this.fullIndex(segment);
    return index.indexedTo >= segment.bytes ? index.largestTimestamp : undefined;
  }

  /** Where to start scanning for the batch that contains offset `at`. */
  async entryFor(segment: Segment, at: number): Promise<IndexEntry> {
    if (at <= segment.baseOffset) return firstEntry(segment);
    const known = knownIndex(this.#context, segment).floor(at);
    return known ?? (await this.fullIndex(segment)).floor(at) ?? firstEntry(segment);
  }

  /** Indexes the log from `start` on, without reading anything before it. */
  async indexFrom(start: LogPosition): Promise<void> {
    for (const segment of this.all()) {
      if (segment.baseOffset < start.segmentBase) continue;
      await this.#extend(
        segment,
        segment.baseOffset === start.segmentBase ? start : firstEntry(segment),
      );
    }
  }

  /** The largest timestamp in the oldest segment, if that is known without reading it. */
  get oldestTimestamp(): number | undefined {
    const oldest = this.#sealed[0] ?? this.#active;
    if (!oldest.index) return this.#context.indexes.largestTimestamp(this.#context.key, oldest);
    return oldest.index.indexedFrom === 0 ? oldest.index.largestTimestamp : undefined;
  }

  /** Persists the active segment's index if it has changed. Called before unloading. */
  saveActiveIndex(): void {
    const { indexes, key } = this.#context;
    const active = this.#active;
    if (active.bytes === 0) return;
    if (indexes.load(key, active)?.indexedFrom !== active.index.indexedFrom)
      this.#saveIndex(active);
  }

  get isIndexing(): boolean {
    return this.#indexing > 0;
  }

  /** Detaches the set from its log. It stops saving indexes, as it would miss later truncations. */
  release(): void {
    this.#isReleased = true;
    this.#active.release();
  }

  async #extend(segment: Segment, from: IndexEntry): Promise<void> {
    this.#indexing++;
    const wasExtended = await extendIndex(this.#context, segment, from).finally(
      () => this.#indexing--,
    );
    // Do not persist the index of a segment that has been swapped out meanwhile.
    if (wasExtended && segment.kind === 'sealed' && this.#sealed.includes(segment))
      this.#saveIndex(segment);
  }

  /** Skipped on a full disk, where a failed commit to the index store would be fatal. */
  #saveIndex(segment: Segment): void {
    const { indexes, key, space } = this.#context;
    if (!this.#isReleased && space.hasSpace(0)) indexes.save(key, segment);
  }
}

function firstEntry({ baseOffset }: Segment): IndexEntry {
  return { offset: baseOffset, position: 0 };
}

/** Makes a segment whose file has been truncated to `end` the active one. */
function reopenAsActive(context: SegmentContext, from: Segment, end: LogPosition): ActiveSegment {
  const index = knownIndex(context, from);
  index.truncate(end.position);
  const content = { bytes: end.position, endOffset: end.offset, index };
  return new ActiveSegment(
    context.handles,
    { path: from.path, baseOffset: from.baseOffset },
    content,
  );
}

async function loadActive(
  context: SegmentContext,
  file: SegmentFile,
  end: LogPosition,
): Promise<ActiveSegment> {
  if (file.bytes < end.position) throw shortFileError(file.path, end, file.bytes);
  const index = await loadActiveIndex(context, { ...file, bytes: end.position });
  return new ActiveSegment(context.handles, file, {
    bytes: end.position,
    endOffset: end.offset,
    index,
  });
}

function emptySegment(context: SegmentContext, baseOffset: Offset): ActiveSegment {
  const path = `${context.folder}/${segmentFileName(baseOffset)}`;
  const content = { bytes: 0, endOffset: baseOffset, index: new SparseIndex() };
  return new ActiveSegment(context.handles, { path, baseOffset }, content);
}

function shortFileError(path: string, end: LogPosition, bytes: number): HighwaterError {
  return new HighwaterError(
    'CORRUPT_LOG',
    `${path} has only ${bytes} bytes, but ${end.position} were stored; the file was truncated or deleted`,
    { details: { path, bytes, stored: end.position } },
  );
}

/** Returns the in-memory or persisted index, or an empty one. Never reads the segment. */
function knownIndex({ indexes, key }: SegmentContext, segment: Segment): SparseIndex {
  if (segment.kind === 'active') return segment.index;
  if (segment.index === undefined) {
    segment.index = indexes.load(key, segment) ?? SparseIndex.startingAt(segment.bytes);
    indexes.markEvictable(segment);
  }
  return segment.index;
}

/** Returns the index to continue appending with. Time-based rolling needs its first timestamp. */
async function loadActiveIndex(
  { handles, indexes, key }: SegmentContext,
  segment: IndexedSegment & { readonly path: string },
): Promise<SparseIndex> {
  if (segment.bytes === 0) return new SparseIndex();
  const stored = indexes.load(key, segment);
  if (stored !== undefined) return stored;
  const header = Buffer.alloc(batchHeaderBytes);
  const lease = await handles.lease(segment.path, 'write');
  const count = await readFully(lease.handle, header, 0)
    .catch(ignoreUnreadable)
    .finally(() => lease.release());
  const first = count === header.length ? readInt64(header, layout.maxTimestamp) : undefined;
  return SparseIndex.startingAt(segment.bytes, first);
}

/**
 * Extends an index backwards to `from` by scanning the segment. Returns false if it already reached
 * that far. This costs as much as reading the data, so it is done only on demand.
 */
async function extendIndex(
  context: SegmentContext,
  segment: Segment,
  from: IndexEntry,
): Promise<boolean> {
  const index = knownIndex(context, segment);
  if (index.indexedFrom <= from.position) return false;
  await context.indexScans.run(async () => {
    for (let to = index.indexedFrom; to > from.position; to = index.indexedFrom) {
      const front = await buildIndex(context, segment, { from, to });
      // Otherwise a concurrent scan finished first, or the segment was truncated.
      if (index.indexedFrom === to) index.prepend(front);
    }
  });
  return true;
}

async function buildIndex(
  { handles }: SegmentContext,
  { path, kind }: Segment,
  { from, to }: { readonly from: IndexEntry; readonly to: number },
): Promise<SparseIndex> {
  const index = SparseIndex.startingAt(from.position);
  const headersOnly = { nextOffset: from.offset, epoch: -1, checkCrc: false };
  // An unreadable sector in the active segment must not prevent truncating it there.
  const range = { from: from.position, to, stopAtUnreadable: kind === 'active', ...headersOnly };
  await scanFile(handles, path, range, ({ header, position }) => {
    const { baseOffset, byteLength: bytes, maxTimestamp } = header;
    index.add({ baseOffset, position, bytes, maxTimestamp });
    return 'continue';
  });
  return index;
}
