/**
 * Validates an LMDB file before it is opened. LMDB maps the file and trusts its contents, so a
 * truncated or overwritten file crashes the process without a message. This module checks both meta
 * pages and the B-trees of the newer one.
 *
 * Byte offsets of the fields that are read:
 *
 * - Meta page: 24 magic, 48 page size, 88 free-list root, 136 main root, 152 transaction ID.
 * - Page: 0 page number, 18 flags, 20 size of the node offset array, 24 node offsets (2 bytes each,
 *   relative to byte 24).
 * - Node: 0 value size (in a branch: a 6-byte page number), 4 flags, 6 key size, 8 key and value.
 * - Table descriptor, a value in the main tree: 40 root.
 *
 * This layout is private to the `lmdb` package, so package.json pins its exact version.
 */
import { closeSync, existsSync, fstatSync, openSync, readSync } from 'node:fs';
import { HighwaterError } from '../../model/errors.ts';

const magic = 0xbeefc0de;
const metaPageBytes = 160;

/** Throws CORRUPT_LOG if the file would crash LMDB. A missing or empty file is valid. */
export function checkDataFile(path: string): void {
  if (!existsSync(path)) return;
  const descriptor = openSync(path, 'r');
  try {
    const { size } = fstatSync(descriptor);
    if (size === 0 || isIntact(descriptor, size)) return;
  } catch {
    // A read error would crash LMDB too.
  } finally {
    closeSync(descriptor);
  }
  throw new HighwaterError('CORRUPT_LOG', `LMDB file ${path} is truncated or corrupt`);
}

function isIntact(descriptor: number, size: number): boolean {
  const first = readMetaPage(descriptor, 0);
  if (first === undefined) return false;
  const second = readMetaPage(descriptor, first.pageBytes);
  if (second === undefined) return false;
  const { roots, pageBytes } = first.transaction > second.transaction ? first : second;
  return areTreesIntact({ descriptor, size, pageBytes }, roots);
}

function readMetaPage(descriptor: number, position: number) {
  const meta = Buffer.alloc(metaPageBytes);
  const count = readSync(descriptor, meta, 0, metaPageBytes, position);
  if (count < metaPageBytes || meta.readUInt32LE(24) !== magic) return undefined;
  return {
    pageBytes: meta.readUInt32LE(48),
    roots: [meta.readBigUInt64LE(88), meta.readBigUInt64LE(136)],
    transaction: meta.readBigUInt64LE(152),
  };
}

/** The root page number of an empty table. */
const noRoot = 2n ** 64n - 1n;

const pageHeaderBytes = 24;
const nodeHeaderBytes = 8;
const tableRootOffset = 40;
const branchFlag = 1;
const leafFlag = 2;
const overflowFlag = 1;
const tableFlag = 2;

interface LmdbFile {
  readonly descriptor: number;
  readonly size: number;
  readonly pageBytes: number;
}

/** Checks that each reachable page has the expected number and that its nodes are in bounds. */
function areTreesIntact(file: LmdbFile, roots: readonly bigint[]): boolean {
  const seen = new Set<bigint>();
  const pending = roots.filter((root) => root !== noRoot);
  const page = Buffer.alloc(file.pageBytes);
  for (let pageNumber = pending.pop(); pageNumber !== undefined; pageNumber = pending.pop()) {
    // Each page has one parent, so a second visit means corruption and could loop forever.
    if (seen.has(pageNumber) || !readPage(file, page, pageNumber)) return false;
    seen.add(pageNumber);
    const flags = page.readUInt16LE(18);
    if ((flags & (branchFlag | leafFlag)) === 0) return false;
    const count = page.readUInt16LE(20) >>> 1;
    if (pageHeaderBytes + 2 * count > page.length) return false;
    for (let at = 0; at < count; at++) {
      const node = pageHeaderBytes + page.readUInt16LE(pageHeaderBytes + 2 * at);
      const child =
        (flags & branchFlag) !== 0 ? readBranchNode(page, node) : readLeafNode(file, page, node);
      if (child === 'out-of-bounds') return false;
      if (child !== undefined && child !== noRoot) pending.push(child);
    }
  }
  return true;
}

function readPage({ descriptor, pageBytes }: LmdbFile, page: Buffer, pageNumber: bigint): boolean {
  const position = pageNumber * BigInt(pageBytes);
  if (position > BigInt(Number.MAX_SAFE_INTEGER)) return false;
  const count = readSync(descriptor, page, 0, pageBytes, Number(position));
  return count === pageBytes && page.readBigUInt64LE(0) === pageNumber;
}

function readBranchNode(page: Buffer, node: number): bigint | 'out-of-bounds' {
  return node + nodeHeaderBytes > page.length ? 'out-of-bounds' : BigInt(page.readUIntLE(node, 6));
}

/**
 * Checks a leaf node's bounds, and returns the root page if its value is a table. Overflow pages,
 * which hold large values, are checked against the file size but not read.
 */
function readLeafNode(
  file: LmdbFile,
  page: Buffer,
  node: number,
): bigint | 'out-of-bounds' | undefined {
  if (node + nodeHeaderBytes > page.length) return 'out-of-bounds';
  const flags = page.readUInt16LE(node + 4);
  const value = node + nodeHeaderBytes + page.readUInt16LE(node + 6);
  const size = page.readUInt32LE(node);
  if ((flags & overflowFlag) !== 0) {
    if (value + 8 > page.length) return 'out-of-bounds';
    const end =
      page.readBigUInt64LE(value) * BigInt(file.pageBytes) + BigInt(pageHeaderBytes + size);
    return end > BigInt(file.size) ? 'out-of-bounds' : undefined;
  }
  if (value + size > page.length) return 'out-of-bounds';
  return (flags & tableFlag) === 0 ? undefined : page.readBigUInt64LE(value + tableRootOffset);
}
