/**
 * Reads an LMDB file without LMDB, which maps the file and trusts its contents. A truncated or
 * overwritten file would crash the process without a message, or make lookups miss rows.
 *
 * Byte offsets of the fields that are read:
 *
 * - Page: 0 page number, 8 transaction ID, 18 flags, 20 size of the node offset array, 22 offset of
 *   the lowest node, 24 node offsets (2 bytes each, relative to byte 24). An overflow page, which
 *   starts a large value, has its number of pages at 20.
 * - Meta page: 24 magic, 28 version, 32 address, 40 map size, 48 and 96 the descriptors of the free
 *   list and the main tree, 144 last page, 152 transaction ID. The page size is at 48.
 * - Node: 0 value size (in a branch: a 6-byte page number), 4 flags, 6 key size, 8 key and value.
 *   A large value is replaced by its first page, transaction ID and number of pages, 8 bytes each.
 * - Tree descriptor, also the value of a table in the main tree: 4 flags, 6 depth, 32 rows, 40 root.
 * - Value in the free list: 8-byte numbers, starting with their count. Each is a page, 0 for none,
 *   or the negated length of a run that starts at the next number.
 *
 * This layout is private to the `lmdb` package, so package.json pins its exact version.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { HighwaterError } from '../../model/errors.ts';
import { maxKeyBytes } from '../key-value.ts';

export type RowVisitor = (table: string, key: Buffer, value: Buffer) => void;

export interface DataFileReport {
  readonly tables: readonly string[];
  /** False if every row can be read, but LMDB could not safely search or change the file. */
  readonly isUsable: boolean;
}

/** Checks both meta pages and the trees of the newer one. Throws CORRUPT_LOG if rows are lost. */
export function readDataFile(path: string, visit?: RowVisitor): DataFileReport {
  const descriptor = openSync(path, 'r');
  try {
    return new DataFileReader(descriptor, visit).read();
  } catch (cause) {
    // A field that points outside its page makes a read throw. A disk error would crash LMDB too.
    const isDamage = cause instanceof RangeError || (cause as NodeJS.ErrnoException).code === 'EIO';
    throw isDamage ? corruptDataFile(path, cause) : cause;
  } finally {
    closeSync(descriptor);
  }
}

export function corruptDataFile(path: string, cause?: unknown): HighwaterError {
  return new HighwaterError('CORRUPT_LOG', `LMDB file ${path} is truncated or corrupt`, { cause });
}

const magic = 0xbeefc0de;
const metaBytes = 160;
const pageHeaderBytes = 24;
const nodeHeaderBytes = 8;
const overflowReferenceBytes = 24;
const pageFlags = { branch: 1, leaf: 2, overflow: 4, meta: 8 } as const;
const nodeFlags = { overflow: 1, table: 2 } as const;
const freeListAt = 48;
const mainTreeAt = 96;
const maxMapBytes = 2 ** 42;

/** One walk through a tree, in key order. */
interface Walk {
  readonly kind: 'free-list' | 'main' | 'table';
  readonly onRow: ((key: Buffer, value: Buffer) => void) | undefined;
  rows: number;
  /** The latest key of a row or a branch. Only a row may repeat it, and only that of a branch. */
  last: { readonly key: Buffer; readonly isRow: boolean } | undefined;
}

class DataFileReader {
  readonly #descriptor: number;
  readonly #visit: RowVisitor | undefined;
  readonly #pageBytes: number;
  readonly #filePages: number;
  readonly #meta: Buffer;
  /** The pages that are in a tree or in the free list. Each may be there once. */
  readonly #seen = new Set<number>([0, 1]);
  #isUsable = true;

  constructor(descriptor: number, visit: RowVisitor | undefined) {
    this.#descriptor = descriptor;
    this.#visit = visit;
    const first = this.#readAt(0, metaBytes);
    this.#pageBytes = first.readUInt32LE(freeListAt);
    const second = this.#readAt(this.#pageBytes, metaBytes);
    this.#filePages = Math.floor(fstatSync(descriptor).size / this.#pageBytes);
    for (const [page, meta] of [first, second].entries()) {
      check(number(meta, 0) === page && meta.readUInt32LE(24) === magic);
      this.#expect(meta.readUInt16LE(18) === pageFlags.meta && number(meta, 40) <= maxMapBytes);
    }
    for (const [from, to] of [
      [24, 40],
      [48, 54],
      [96, 102],
    ])
      this.#expect(first.subarray(from, to).equals(second.subarray(from, to)));
    // Commits alternate between the two pages. Any other pair may hide the newer one.
    const [even, odd] = [number(first, 152), number(second, 152)];
    check(even % 2 === 0 && (Math.abs(even - odd) === 1 || even + odd === 0));
    this.#meta = even > odd ? first : second;
  }

  read(): DataFileReport {
    const tables: string[] = [];
    this.#readTree(this.#meta.subarray(mainTreeAt), 'main', (name, tree) => {
      const table = name.toString('latin1').replace(/\0$/, '');
      const visit = this.#visit;
      tables.push(table);
      this.#readTree(tree, 'table', visit && ((key, value) => visit(table, key, value)));
    });
    const freeLists: Buffer[] = [];
    this.#readTree(this.#meta.subarray(freeListAt), 'free-list', (_, list) => freeLists.push(list));
    for (const list of freeLists) this.#checkFreeList(list);
    // The file ends before its last page only if the pages in between are free.
    const lastPage = number(this.#meta, 144);
    this.#expect([...this.#seen].every((page) => page <= lastPage));
    this.#expect(lastPage < this.#filePages + this.#seen.size);
    return { tables, isUsable: this.#isUsable };
  }

  #readTree(tree: Buffer, kind: Walk['kind'], onRow: Walk['onRow']): void {
    const walk: Walk = { kind, onRow, rows: 0, last: undefined };
    const depth = tree.readUInt16LE(6);
    if (depth > 0) this.#readPage(number(tree, 40), depth, walk);
    else check(tree.readBigInt64LE(40) === -1n);
    check(walk.rows === number(tree, 32));
    this.#expect(kind === 'free-list' || tree.readUInt16LE(4) === 0);
  }

  #readPage(pageNumber: number, depth: number, walk: Walk): void {
    const page = this.#claim(pageNumber, 1, this.#pageBytes);
    check(page.readUInt16LE(18) === (depth > 1 ? pageFlags.branch : pageFlags.leaf));
    const count = page.readUInt16LE(20) / 2;
    check(Number.isInteger(count) && count > 0);
    let usedBytes = 0;
    for (let index = 0; index < count; index++) {
      const node = page.subarray(pageHeaderBytes + page.readUInt16LE(pageHeaderBytes + 2 * index));
      const key = slice(node, nodeHeaderBytes, node.readUInt16LE(6));
      // The first key of a branch is implied.
      if (depth === 1 || index > 0) this.#checkOrder(walk, key, depth === 1);
      if (depth > 1) this.#readPage(node.readUIntLE(0, 6), depth - 1, walk);
      const bytes = nodeHeaderBytes + key.length + (depth > 1 ? 0 : this.#readRow(node, key, walk));
      usedBytes += bytes + (bytes % 2);
    }
    this.#expect(pageHeaderBytes + page.readUInt16LE(22) + usedBytes === page.length);
  }

  /** Returns the bytes that the value takes in its node. */
  #readRow(node: Buffer, key: Buffer, walk: Walk): number {
    const [size, flags] = [node.readUInt32LE(0), node.readUInt16LE(4)];
    check(key.length > 0 && key.length <= maxKeyBytes);
    check(walk.kind === 'main' ? flags === nodeFlags.table : flags <= nodeFlags.overflow);
    const isLarge = flags === nodeFlags.overflow;
    const value = slice(
      node,
      nodeHeaderBytes + key.length,
      isLarge ? overflowReferenceBytes : size,
    );
    walk.rows++;
    const whole = isLarge ? this.#readLargeValue(value, size, walk.onRow !== undefined) : value;
    walk.onRow?.(key, whole);
    return value.length;
  }

  #readLargeValue(reference: Buffer, size: number, isNeeded: boolean): Buffer {
    const pages = number(reference, 16);
    check(pageHeaderBytes + size <= pages * this.#pageBytes);
    const bytes = this.#claim(number(reference, 0), pages, pageHeaderBytes + (isNeeded ? size : 0));
    this.#expect(bytes.readUInt16LE(18) === pageFlags.overflow && bytes.readUInt32LE(20) === pages);
    this.#expect(number(reference, 8) <= number(this.#meta, 152));
    return bytes.subarray(pageHeaderBytes);
  }

  #checkOrder(walk: Walk, key: Buffer, isRow: boolean): void {
    // The keys of the free list are little-endian numbers.
    const sortKey = walk.kind === 'free-list' ? Buffer.from(key).reverse() : key;
    const order = walk.last === undefined ? 1 : sortKey.compare(walk.last.key);
    this.#expect(order > 0 || (order === 0 && isRow && walk.last?.isRow === false));
    this.#expect(walk.kind !== 'free-list' || key.length === 8);
    walk.last = { key: sortKey, isRow };
  }

  /** LMDB would overwrite a page that is listed as free while it is in use. */
  #checkFreeList(list: Buffer): void {
    const end = 8 * (number(list, 0) + 1);
    this.#expect(end <= list.length);
    for (let at = 8; at < end && this.#isUsable; at += 8) {
      const entry = Number(list.readBigInt64LE(at));
      if (entry === 0) continue;
      if (entry < 0) at += 8;
      const first = at < end ? number(list, at) : 0;
      const last = first + Math.max(1, -entry) - 1;
      this.#expect(last <= number(this.#meta, 144) && last < 2 * this.#filePages);
      for (let page = first; page <= last && this.#isUsable; page++) {
        this.#expect(!this.#seen.has(page));
        this.#seen.add(page);
      }
    }
  }

  /** Reads the start of a run of pages. A second claim to a page could make a walk endless. */
  #claim(first: number, pages: number, bytes: number): Buffer {
    check(first + pages <= this.#filePages);
    for (let page = first; page < first + pages; page++) {
      check(!this.#seen.has(page));
      this.#seen.add(page);
    }
    const start = this.#readAt(first * this.#pageBytes, bytes);
    check(number(start, 0) === first);
    // LMDB takes a page of a later transaction for its own, and writes to the read-only map.
    this.#expect(number(start, 8) <= number(this.#meta, 152));
    return start;
  }

  #readAt(position: number, length: number): Buffer {
    const bytes = Buffer.allocUnsafe(length);
    check(readSync(this.#descriptor, bytes, 0, length, position) === length);
    return bytes;
  }

  #expect(condition: boolean): void {
    if (!condition) this.#isUsable = false;
  }
}

function check(condition: boolean): void {
  if (!condition) throw new RangeError('a field contradicts the rest of the file');
}

function slice(bytes: Buffer, from: number, length: number): Buffer {
  check(from + length <= bytes.length);
  return bytes.subarray(from, from + length);
}

function number(bytes: Buffer, at: number): number {
  return Number(bytes.readBigUInt64LE(at));
}
