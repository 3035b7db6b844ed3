/**
 * The ordered segments of one log. Loaded from the folder the first time the log is read or written;
 * an idle log has none of this in memory.
 *
 * Invariant: each segment begins where the one before it ends.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { type IndexEntry, SparseIndex } from './core/sparse-index.ts';
import type { LogContext } from './log-context.ts';
import type { LogPosition } from './log-record.ts';
import { ActiveSegment, type SealedSegment, type Segment, segmentFileName } from './segment.ts';
import type { SegmentFile } from './segment-files.ts';
import { extendIndex, type IndexPlace, indexToGoOn, knownIndex } from './segment-index.ts';

/** What a set needs of its directory. */
export interface SegmentContext extends IndexPlace, Pick<LogContext, 'space'> {
  /** The log's folder. */
  readonly folder: string;
}

/** Owned by one partition log. */
export class SegmentSet {
  readonly #place: SegmentContext;
  readonly #sealed: SealedSegment[];
  #active: ActiveSegment;
  #dropped: SealedSegment[] = [];
  /** Rises when an exchange of files begins and when it ends: what was looked up before is void. */
  version = 0;
  /** Resolves when the exchange that is under way is over. */
  #exchange: Promise<unknown> | undefined;
  /** Those who wait for a segment to be read for its index. */
  #indexing = 0;
  #isReleased = false;

  private constructor(place: SegmentContext, sealed: SealedSegment[], active: ActiveSegment) {
    this.#place = place;
    this.#sealed = sealed;
    this.#active = active;
  }

  /** Loads a log whose end is known: after a clean stop, or once recovery has found it. */
  static async load(
    place: SegmentContext,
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
        active = await loadActive(place, file, end);
      }
      // A file behind the end was written without anybody having been told: recovery removes it.
    }
    if (active === undefined && end.position > 0) throw shorter(place.folder, end, 0);
    active ??= emptySegment(place, end.offset);
    return new SegmentSet(place, sealed, active);
  }

  get active(): ActiveSegment {
    return this.#active;
  }

  /** All of them, oldest first. */
  all(): readonly Segment[] {
    return [...this.#sealed, this.#active];
  }

  get bytes(): number {
    let total = this.#active.bytes;
    for (const segment of this.#sealed) total += segment.bytes;
    return total;
  }

  /** The segment that holds an offset, or would; undefined below the oldest. */
  floor(at: number): Segment | undefined {
    if (at >= this.#active.baseOffset) return this.#active;
    let low = 0;
    let high = this.#sealed.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#sealed[middle]?.baseOffset ?? 0) <= at) low = middle + 1;
      else high = middle;
    }
    return this.#sealed[low - 1];
  }

  /** Seals the active segment and begins the next one; returns the sealed one. */
  roll(): ActiveSegment {
    const full = this.#active;
    invariant(full.bytes > 0, 'an empty segment is not sealed');
    const sealed = full.seal();
    this.#sealed.push(sealed);
    this.#save(sealed);
    this.#active = emptySegment(this.#place, full.endOffset);
    return full;
  }

  /** Forgets the segments that lie wholly below; their files are for `removeDropped`. */
  dropBelow(start: number): void {
    let count = 0;
    while ((this.#sealed[count]?.endOffset ?? Number.POSITIVE_INFINITY) <= start) count++;
    this.#dropped = this.#dropped.concat(this.#sealed.splice(0, count));
  }

  /** Oldest first, also what an earlier try has left: a gap would be taken for damage. Resolves to the last one. */
  async removeDropped(): Promise<SealedSegment | undefined> {
    for (const { path } of this.#dropped) await this.#place.handles.remove(path);
    return this.#dropped.splice(0).at(-1);
  }

  /**
   * Puts one sealed segment in the place of those that hold the same offsets. `change` exchanges the
   * files; who reads meanwhile looks again afterwards. False, with nothing done, if they are not here.
   */
  async swap(
    old: readonly { readonly baseOffset: Offset; readonly bytes: number }[],
    by: SealedSegment,
    change: () => Promise<void>,
  ): Promise<boolean> {
    const at = this.#sealed.findIndex((segment) => segment.baseOffset === by.baseOffset);
    const present = at < 0 ? [] : this.#sealed.slice(at, at + old.length);
    const isHere = old.every(
      (one, index) =>
        one.baseOffset === present[index]?.baseOffset && one.bytes === present[index]?.bytes,
    );
    if (!isHere || present.at(-1)?.endOffset !== by.endOffset) return false;
    this.version++;
    const changing = change();
    this.#exchange = changing.catch(() => undefined);
    await changing;
    const { key, indexes } = this.#place;
    this.#sealed.splice(at, old.length, by);
    void indexes.remove(key, by.baseOffset, by.endOffset);
    this.#save(by);
    this.version++;
    this.#exchange = undefined;
    return true;
  }

  /** Looks something up in the segments and their files; again, if files were exchanged meanwhile. */
  async retryIfSwapped<Found>(look: () => Promise<Found>): Promise<Found> {
    for (;;) {
      await this.#exchange;
      const { version } = this;
      try {
        const found = await look();
        if (version === this.version) return found;
      } catch (error) {
        if (version === this.version) throw error;
      }
    }
  }

  /** Replaces everything from a place on: the log now ends there. The files have been cut already. */
  truncateTo(end: LogPosition): void {
    this.#active.release();
    while ((this.#sealed.at(-1)?.baseOffset ?? -1) >= end.segmentBase) {
      const last = this.#sealed.pop();
      if (last !== undefined && last.baseOffset === end.segmentBase) {
        this.#active = reopened(this.#place, last, end);
        return;
      }
    }
    this.#active =
      this.#active.baseOffset === end.segmentBase
        ? reopened(this.#place, this.#active, end)
        : emptySegment(this.#place, end.offset);
  }

  /** Forgets all segments: the log begins anew and empty. The files have been removed already. */
  restart(end: LogPosition): void {
    this.#active.release();
    this.#sealed.length = 0;
    this.#dropped = []; // Their names may be used again.
    this.#active = emptySegment(this.#place, end.offset);
  }

  /** The index of all of a segment, which may have to be read for it. */
  async fullIndex(segment: Segment): Promise<SparseIndex> {
    await this.#extend(segment, startOf(segment));
    return knownIndex(this.#place, segment);
  }

  /** Undefined where the index ends before the segment does: bad bytes have ended it, and may hide any time. */
  async findLargestTimestamp(segment: Segment): Promise<number | undefined> {
    const { indexes, key } = this.#place;
    const kept = segment.index ? undefined : await indexes.largestTimestampYielding(key, segment);
    if (kept !== undefined) return kept;
    const index = await this.fullIndex(segment);
    return index.indexedTo >= segment.bytes ? index.largestTimestamp : undefined;
  }

  /** Where to begin looking for the batch that holds an offset. */
  async entryFor(segment: Segment, at: number): Promise<IndexEntry> {
    if (at <= segment.baseOffset) return startOf(segment);
    const known = knownIndex(this.#place, segment).floor(at);
    return known ?? (await this.fullIndex(segment)).floor(at) ?? startOf(segment);
  }

  /** Everything from a place on is found without reading what lies before it. */
  async indexFrom(place: LogPosition): Promise<void> {
    for (const segment of this.all()) {
      if (segment.baseOffset < place.segmentBase) continue;
      await this.#extend(
        segment,
        segment.baseOffset === place.segmentBase ? place : startOf(segment),
      );
    }
  }

  /** The largest timestamp in the oldest segment, if that is known without reading it. */
  get oldestTimestamp(): number | undefined {
    const oldest = this.#sealed[0] ?? this.#active;
    if (!oldest.index) return this.#place.indexes.largestTimestamp(this.#place.key, oldest);
    return oldest.index.indexedFrom === 0 ? oldest.index.largestTimestamp : undefined;
  }

  /** Before the set is let go. */
  saveActiveIndex(): void {
    const { indexes, key } = this.#place;
    const active = this.#active;
    if (active.bytes === 0) return;
    if (indexes.load(key, active)?.indexedFrom !== active.index.indexedFrom) this.#save(active);
  }

  /** True while a segment is read for its index, or waits for its turn. */
  get isIndexing(): boolean {
    return this.#indexing > 0;
  }

  /** The log goes on without this set, which does not hear of cuts or of its deletion: it keeps no index any more. */
  release(): void {
    this.#isReleased = true;
    this.#active.release();
  }

  async #extend(segment: Segment, from: IndexEntry): Promise<void> {
    this.#indexing++;
    const isNews = await extendIndex(this.#place, segment, from).finally(() => this.#indexing--);
    // An index of the bytes that were here before an exchange serves its asker alone.
    if (isNews && segment.kind === 'sealed' && this.#sealed.includes(segment)) this.#save(segment);
  }

  /** Not on a full disk, where a store that cannot grow would end the node. */
  #save(segment: Segment): void {
    const { indexes, key, space } = this.#place;
    if (!this.#isReleased && space.hasSpace(0)) indexes.save(key, segment);
  }
}

function startOf({ baseOffset }: Segment): IndexEntry {
  return { offset: baseOffset, position: 0 };
}

/** The active segment with what lies behind the end gone; the caller has cut the file. */
function reopened(place: SegmentContext, from: Segment, end: LogPosition): ActiveSegment {
  const index = knownIndex(place, from);
  index.truncate(end.position);
  const content = { bytes: end.position, endOffset: end.offset, index };
  return new ActiveSegment(
    place.handles,
    { path: from.path, baseOffset: from.baseOffset },
    content,
  );
}

async function loadActive(
  place: SegmentContext,
  file: SegmentFile,
  end: LogPosition,
): Promise<ActiveSegment> {
  if (file.bytes < end.position) throw shorter(file.path, end, file.bytes);
  const index = await indexToGoOn(place, { ...file, bytes: end.position });
  return new ActiveSegment(place.handles, file, {
    bytes: end.position,
    endOffset: end.offset,
    index,
  });
}

function emptySegment(place: SegmentContext, baseOffset: Offset): ActiveSegment {
  const path = `${place.folder}/${segmentFileName(baseOffset)}`;
  const content = { bytes: 0, endOffset: baseOffset, index: new SparseIndex() };
  return new ActiveSegment(place.handles, { path, baseOffset }, content);
}

function shorter(path: string, end: LogPosition, bytes: number): HighwaterError {
  return new HighwaterError(
    'DAMAGED_LOG',
    `${path} has ${bytes} bytes where ${end.position} had been stored.`,
    { facts: { path, bytes, stored: end.position } },
  );
}
