/**
 * The sparse offset and time index of one segment. It only says where to start scanning, so it can
 * be lost at any time and rebuilt from the segment.
 *
 * An index may start in the middle of its segment, which lets a log be appended to and tailed
 * without reading its older data. The missing front is prepended on demand.
 *
 * To avoid an object per entry, entries are triples in one flat array: offset, byte position, and
 * the largest timestamp before that position.
 */
import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';

/** Bytes of log between two entries: 2,000 entries for a segment of the default size. */
export const indexIntervalBytes = 64 * 1024;

const fieldsPerEntry = 3;

/** Where to begin a scan. */
export interface IndexEntry {
  readonly offset: number;
  readonly position: number;
}

export interface IndexedBatch {
  readonly baseOffset: number;
  readonly position: number;
  readonly bytes: number;
  readonly maxTimestamp: number;
}

export class SparseIndex {
  #entries: number[];
  #firstTimestamp: number;
  #largestTimestamp: number;
  #indexedTo: number;

  constructor(snapshot?: IndexSnapshot) {
    this.#entries = snapshot === undefined ? [] : [...snapshot.entries];
    this.#firstTimestamp = snapshot?.firstTimestamp ?? -1;
    this.#largestTimestamp = snapshot?.largestTimestamp ?? -1;
    this.#indexedTo = snapshot?.indexedTo ?? 0;
  }

  /** Creates an empty index that does not cover the bytes below `position`. */
  static startingAt(position: number, firstTimestamp = -1): SparseIndex {
    return new SparseIndex({
      entries: [],
      firstTimestamp,
      largestTimestamp: -1,
      indexedTo: position,
    });
  }

  /** The first byte position covered. Timestamp lookups are valid only once this is 0. */
  get indexedFrom(): number {
    return Math.min(this.#entries[1] ?? this.#indexedTo, this.#indexedTo);
  }

  /** The end of the contiguously indexed bytes. It does not advance past a corrupt range. */
  get indexedTo(): number {
    return this.#indexedTo;
  }

  /** Timestamp of the first batch; -1 if it has none, or it is not known. */
  get firstTimestamp(): number {
    return this.#firstTimestamp;
  }

  /** Largest timestamp of the batches that were added, -1 without any. */
  get largestTimestamp(): number {
    return this.#largestTimestamp;
  }

  /** Batches are added in order of their positions. */
  add(batch: IndexedBatch): void {
    const lastPosition = this.#entries.at(-2);
    if (lastPosition === undefined || batch.position - lastPosition >= indexIntervalBytes) {
      this.#entries.push(batch.baseOffset, batch.position, this.#largestTimestamp);
    }
    if (batch.position === 0) this.#firstTimestamp = batch.maxTimestamp;
    if (batch.maxTimestamp > this.#largestTimestamp) this.#largestTimestamp = batch.maxTimestamp;
    if (batch.position <= this.#indexedTo) this.#indexedTo = batch.position + batch.bytes;
  }

  /** Prepends the index of the preceding bytes, which may have ended early at corruption. */
  prepend(front: SparseIndex): void {
    if (front.#indexedTo < this.indexedFrom) this.#indexedTo = front.#indexedTo;
    const largest = front.#largestTimestamp;
    const own = this.#entries.map((number, at) =>
      at % fieldsPerEntry === 2 ? Math.max(number, largest) : number,
    );
    this.#entries = front.#entries.concat(own);
    this.#firstTimestamp = Math.max(this.#firstTimestamp, front.#firstTimestamp);
    this.#largestTimestamp = Math.max(this.#largestTimestamp, largest);
  }

  /** The last entry at or below an offset: the batch that holds it begins there or later. */
  floor(offset: number): IndexEntry | undefined {
    return this.#lastWhere((at) => (this.#entries[at] ?? 0) <= offset);
  }

  /** Where to begin looking for the first batch with a timestamp at or above the given one. */
  floorByTimestamp(timestamp: number): IndexEntry | undefined {
    return this.#lastWhere((at) => (this.#entries[at + 2] ?? -1) < timestamp);
  }

  /**
   * Adjusts the length of a read that starts at a batch, so that it does not end deep inside a large
   * batch, whose bytes would be read twice. The read stops before that batch, or includes all of it
   * if no entry lies in between.
   */
  alignRead(position: number, length: number): number {
    const end = position + length;
    if (position < this.indexedFrom || end >= this.#indexedTo) return length;
    const count = this.#countWhere((at) => (this.#entries[at + 1] ?? 0) <= end);
    const before = this.#entry(count - 1)?.position ?? end;
    if (end - before < indexIntervalBytes) return length;
    if (before > position) return before - position;
    return Math.min(this.#entry(count)?.position ?? this.#indexedTo, this.#indexedTo) - position;
  }

  /** Drops the entries at or above `position`. `largestTimestamp` may then be an overestimate. */
  truncate(position: number): void {
    let keep = this.#entries.length;
    while (keep > 0 && (this.#entries[keep - 2] ?? 0) >= position) keep -= fieldsPerEntry;
    this.#entries.length = keep;
    if (this.#indexedTo > position) this.#indexedTo = position;
  }

  snapshot(): IndexSnapshot {
    return {
      entries: this.#entries,
      firstTimestamp: this.#firstTimestamp,
      largestTimestamp: this.#largestTimestamp,
      indexedTo: this.#indexedTo,
    };
  }

  #lastWhere(matches: (at: number) => boolean): IndexEntry | undefined {
    return this.#entry(this.#countWhere(matches) - 1);
  }

  /** Counts the entries that match, by binary search. They must form a prefix. */
  #countWhere(matches: (at: number) => boolean): number {
    const length = this.#entries.length / fieldsPerEntry;
    return binarySearch(length, (index) => matches(index * fieldsPerEntry));
  }

  #entry(index: number): IndexEntry | undefined {
    const at = index * fieldsPerEntry;
    if (at < 0 || at >= this.#entries.length) return undefined;
    return { offset: this.#entries[at] ?? 0, position: this.#entries[at + 1] ?? 0 };
  }
}

export interface IndexSnapshot {
  readonly entries: readonly number[];
  readonly firstTimestamp: number;
  readonly largestTimestamp: number;
  readonly indexedTo: number;
}
