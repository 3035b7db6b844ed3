/**
 * Walks the trees of an LMDB file from outside: each page has to be the one that its parent names, with its nodes
 * inside it. What is wrong there LMDB follows, and the process ends without a sentence.
 *
 * A page: | 0 number | 18 flags | 20 bytes of places | 24 places of its nodes, counted from here, 2 bytes each |
 * A node: | 0 size of the value, or number of a page, with 2 more bytes | 4 flags | 6 size of the key | 8 key, value |
 * A table, as a value of the main one: | 40 its root |
 */
import { readSync } from 'node:fs';

/** Of a table without entries. */
const noRoot = 2n ** 64n - 1n;

const headBytes = 24;
const nodeHeadBytes = 8;
const rootAt = 40;
const branch = 1;
const leaf = 2;
const isElsewhere = 1;
const isTable = 2;

/** An open file, its size, and that of its pages. */
export interface LmdbFile {
  readonly descriptor: number;
  readonly size: number;
  readonly pageBytes: number;
}

/** Whether everything that the roots lead to is a page of these trees. */
export function areTreesWhole(file: LmdbFile, roots: readonly bigint[]): boolean {
  const seen = new Set<bigint>();
  const left = roots.filter((root) => root !== noRoot);
  const page = Buffer.alloc(file.pageBytes);
  for (let number = left.pop(); number !== undefined; number = left.pop()) {
    // A page has one parent: whoever is led to it again walks in a circle.
    if (seen.has(number) || !readPage(file, page, number)) return false;
    seen.add(number);
    const flags = page.readUInt16LE(18);
    if ((flags & (branch | leaf)) === 0) return false;
    const count = page.readUInt16LE(20) >>> 1;
    if (headBytes + 2 * count > page.length) return false;
    for (let at = 0; at < count; at++) {
      const node = headBytes + page.readUInt16LE(headBytes + 2 * at);
      const below = (flags & branch) !== 0 ? childOf(page, node) : rootOf(file, page, node);
      if (below === 'outside') return false;
      if (below !== undefined && below !== noRoot) left.push(below);
    }
  }
  return true;
}

function readPage({ descriptor, pageBytes }: LmdbFile, page: Buffer, number: bigint): boolean {
  const position = number * BigInt(pageBytes);
  if (position > BigInt(Number.MAX_SAFE_INTEGER)) return false;
  const count = readSync(descriptor, page, 0, pageBytes, Number(position));
  return count === pageBytes && page.readBigUInt64LE(0) === number;
}

function childOf(page: Buffer, node: number): bigint | 'outside' {
  return node + nodeHeadBytes > page.length ? 'outside' : BigInt(page.readUIntLE(node, 6));
}

/** The root of the table that a value is, if it is one. A large value lies on pages of its own, which are not read. */
function rootOf(file: LmdbFile, page: Buffer, node: number): bigint | 'outside' | undefined {
  if (node + nodeHeadBytes > page.length) return 'outside';
  const flags = page.readUInt16LE(node + 4);
  const value = node + nodeHeadBytes + page.readUInt16LE(node + 6);
  const size = page.readUInt32LE(node);
  if ((flags & isElsewhere) !== 0) {
    if (value + 8 > page.length) return 'outside';
    const end = page.readBigUInt64LE(value) * BigInt(file.pageBytes) + BigInt(headBytes + size);
    return end > BigInt(file.size) ? 'outside' : undefined;
  }
  if (value + size > page.length) return 'outside';
  return (flags & isTable) === 0 ? undefined : page.readBigUInt64LE(value + rootAt);
}
