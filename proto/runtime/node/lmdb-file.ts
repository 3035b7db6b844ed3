/**
 * LMDB maps its file into memory and trusts it: one that was cut short or written over ends the process without a
 * sentence. So what can be seen from outside is looked at first: the head of the file, and the trees of the newest
 * state.
 *
 * Of each of the two states, which take turns:
 * | 24 magic | 48 page size | 88 root of the free pages | 136 root of the tables | 152 transaction |
 */
import { closeSync, existsSync, fstatSync, openSync, readSync } from 'node:fs';
import { HighwaterError } from '../../model/errors.ts';
import { areTreesWhole } from './lmdb-pages.ts';

const magic = 0xbeefc0de;
const stateBytes = 160;

/** Throws DAMAGED_LOG for a file that LMDB could not survive. One that is not there yet is fine. */
export function checkDataFile(path: string): void {
  if (!existsSync(path)) return;
  const descriptor = openSync(path, 'r');
  try {
    const { size } = fstatSync(descriptor);
    if (size === 0 || isWhole(descriptor, size)) return;
  } catch {
    // Nor does LMDB survive what cannot be read.
  } finally {
    closeSync(descriptor);
  }
  throw new HighwaterError('DAMAGED_LOG', `${path} was cut short or written over`);
}

function isWhole(descriptor: number, size: number): boolean {
  const first = readState(descriptor, 0);
  if (first === undefined) return false;
  const second = readState(descriptor, first.pageBytes);
  if (second === undefined) return false;
  const { roots, pageBytes } = first.transaction > second.transaction ? first : second;
  return areTreesWhole({ descriptor, size, pageBytes }, roots);
}

function readState(descriptor: number, position: number) {
  const state = Buffer.alloc(stateBytes);
  const count = readSync(descriptor, state, 0, stateBytes, position);
  if (count < stateBytes || state.readUInt32LE(24) !== magic) return undefined;
  return {
    pageBytes: state.readUInt32LE(48),
    roots: [state.readBigUInt64LE(88), state.readBigUInt64LE(136)],
    transaction: state.readBigUInt64LE(152),
  };
}
