/**
 * A map from bytes to bytes, sorted by key and stored outside the heap.
 *
 * Entries lie in order in pages of a few kilobytes, each as the lengths of its key and value (2 bytes
 * each) followed by both. A change touches only one page or two, so there is never a pause to grow or
 * rehash, and no choice of keys can slow it down. A page's buffer is at most 1 KiB larger than its entries.
 */
import { binarySearch } from '../../../../proto/model/primitives/binary-search.ts';

interface Page {
  bytes: Buffer;
  end: number;
}

/** Where a key is, or would be inserted. */
interface Place {
  readonly index: number;
  readonly page: Page;
  readonly at: number;
  readonly isFound: boolean;
}

const headerBytes = 4;
const growthBytes = 512;
const noBytes = Buffer.alloc(0);

export class PackedMap {
  /** Only the first page may be empty. */
  readonly #pages: [Page, ...Page[]] = [{ bytes: noBytes, end: 0 }];
  readonly #pageBytes: number;
  #size = 0;

  constructor(pageBytes = 8_192) {
    this.#pageBytes = pageBytes;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns a view, which may be written to and is valid until the next `set` or `delete`. */
  get(key: Buffer): Buffer | undefined {
    const { page, at, isFound } = this.#find(key);
    return isFound
      ? page.bytes.subarray(keyEnd(page.bytes, at), entryEnd(page.bytes, at))
      : undefined;
  }

  set(key: Buffer, value: Buffer): void {
    const entry = Buffer.allocUnsafe(headerBytes + key.length + value.length);
    entry.writeUInt16BE(key.length);
    entry.writeUInt16BE(value.length, 2);
    entry.set(key, headerBytes);
    entry.set(value, headerBytes + key.length);
    const { index, page, at, isFound } = this.#find(key);
    splice(page, at, isFound ? entryEnd(page.bytes, at) : at, entry);
    if (!isFound) this.#size++;
    if (page.end > this.#pageBytes) this.#split(page, index);
  }

  delete(key: Buffer): void {
    const { index, page, at, isFound } = this.#find(key);
    if (!isFound) return;
    splice(page, at, entryEnd(page.bytes, at), noBytes);
    this.#size--;
    this.#mergeWithNext(index);
    this.#mergeWithNext(index - 1);
  }

  /**
   * Yields the entries after a key, in order. The map may change meanwhile: an entry that exists
   * throughout is yielded once, possibly with an earlier value.
   */
  *entriesAfter(start: Buffer): Generator<readonly [key: Buffer, value: Buffer]> {
    for (let last = start; ;) {
      const { index, page, at, isFound } = this.#find(last);
      const from = isFound ? entryEnd(page.bytes, at) : at;
      const next = this.#pages[index + 1];
      const rest =
        from < page.end ? page.bytes.subarray(from, page.end) : next?.bytes.subarray(0, next.end);
      if (rest === undefined) return;
      const copy = Buffer.from(rest);
      for (let entry = 0; entry < copy.length; entry = entryEnd(copy, entry)) {
        last = copy.subarray(entry + headerBytes, keyEnd(copy, entry));
        yield [last, copy.subarray(keyEnd(copy, entry), entryEnd(copy, entry))];
      }
    }
  }

  #find(key: Buffer): Place {
    const pages = this.#pages;
    const index = binarySearch(
      pages.length - 1,
      (before) => compareKey(pages[before + 1]?.bytes ?? noBytes, 0, key) <= 0,
    );
    const page = pages[index] ?? pages[0];
    for (let at = 0; at < page.end; at = entryEnd(page.bytes, at)) {
      const order = compareKey(page.bytes, at, key);
      if (order >= 0) return { index, page, at, isFound: order === 0 };
    }
    return { index, page, at: page.end, isFound: false };
  }

  #split(page: Page, index: number): void {
    let middle = entryEnd(page.bytes, 0);
    while (middle < page.end && entryEnd(page.bytes, middle) <= page.end / 2)
      middle = entryEnd(page.bytes, middle);
    if (middle === page.end) return;
    const next = { bytes: noBytes, end: 0 };
    splice(next, 0, 0, page.bytes.subarray(middle, page.end));
    splice(page, middle, page.end, noBytes);
    this.#pages.splice(index + 1, 0, next);
  }

  /** Keeps deletions from leaving many pages that are nearly empty. */
  #mergeWithNext(index: number): void {
    const [page, next] = [this.#pages[index], this.#pages[index + 1]];
    if (page === undefined || next === undefined) return;
    if (next.end > 0 && page.end > 0 && page.end + next.end > this.#pageBytes / 2) return;
    splice(page, page.end, page.end, next.bytes.subarray(0, next.end));
    this.#pages.splice(index + 1, 1);
  }
}

function splice(page: Page, from: number, to: number, inserted: Buffer): void {
  const { bytes, end } = page;
  page.end += inserted.length - (to - from);
  if (page.end > bytes.length || page.end < bytes.length - 2 * growthBytes) {
    page.bytes = Buffer.allocUnsafeSlow(Math.ceil(page.end / growthBytes) * growthBytes);
    bytes.copy(page.bytes, 0, 0, from);
  }
  bytes.copy(page.bytes, from + inserted.length, to, end);
  page.bytes.set(inserted, from);
}

function keyEnd(bytes: Buffer, at: number): number {
  return at + headerBytes + bytes.readUInt16BE(at);
}

function entryEnd(bytes: Buffer, at: number): number {
  return keyEnd(bytes, at) + bytes.readUInt16BE(at + 2);
}

/** Negative if the entry's key sorts first. For short keys, `Buffer.compare` costs several times more. */
function compareKey(bytes: Buffer, at: number, key: Buffer): number {
  const length = bytes.readUInt16BE(at);
  for (let index = 0; index < length && index < key.length; index++) {
    const order = (bytes[at + headerBytes + index] ?? 0) - (key[index] ?? 0);
    if (order !== 0) return order;
  }
  return length - key.length;
}
