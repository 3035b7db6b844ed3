/** Damages the real files of a stopped node, as failing disks and careless restores do. */
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { type FuzzRandom, oneOf } from '../faults/fuzz/random.ts';

export interface DamageTarget {
  /** The node's data directory. */
  readonly data: string;
  /** Copies of it from earlier times. */
  readonly olderCopies: readonly string[];
  readonly random: FuzzRandom;
}

interface FileTarget extends DamageTarget {
  readonly path: string;
  readonly bytes: Buffer;
  /** The same file in one of the older copies that have it with other contents. */
  readonly older: Buffer | undefined;
}

/** Returns the details of what it did, or undefined if the file does not lend itself to it. */
type Damage = (target: FileTarget) => string | undefined;

const damages = {
  'flipped-bit': ({ path, bytes, random }) => {
    const at = pickByte(bytes, random);
    const bit = random.below(8);
    bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << bit), at);
    writeFileSync(path, bytes);
    return `byte ${at}, bit ${bit}`;
  },
  'zeroed-block': (target) => replaceBlock(target, (_, size) => Buffer.alloc(size)),
  'stale-block': (target) =>
    replaceBlock(target, (at, size) => target.older?.subarray(at, at + size)),
  'misplaced-block': (target) =>
    replaceBlock(target, (_, size) => {
      const { data, random, bytes } = target;
      const source =
        random.below(2) === 0 ? bytes : readFileSync(join(data, pickFile(data, random)));
      const from = blockStart(pickByte(source, random), size);
      return source.subarray(from, from + size);
    }),
  'shortened-file': ({ path, bytes, random }) => {
    const length = random.below(4) === 0 ? 0 : random.below(bytes.length);
    truncateSync(path, length);
    return `to ${length} of ${bytes.length} bytes`;
  },
  'deleted-file': ({ path }) => {
    rmSync(path);
    return '';
  },
  'deleted-folder': ({ path, data }) => {
    if (dirname(path) === data) return undefined;
    rmSync(dirname(path), { recursive: true });
    return 'with its folder';
  },
  'old-file': ({ path, older }) => {
    if (older === undefined) return undefined;
    writeFileSync(path, older);
    return `${older.length} bytes`;
  },
  'old-directory': ({ data, olderCopies, random }) => {
    if (olderCopies.length === 0) return undefined;
    const copy = random.below(olderCopies.length);
    rmSync(data, { recursive: true });
    cpSync(olderCopies[copy] ?? '', data, { recursive: true });
    return `and all other files, from copy ${copy}`;
  },
} satisfies Record<string, Damage>;

export type DamageKind = keyof typeof damages;
export const damageKinds = Object.keys(damages) as DamageKind[];

export interface FileDamage {
  readonly kind: DamageKind;
  /** Relative to the data directory. */
  readonly file: string;
  readonly details: string;
}

/** Applies one of `kinds` to a random file whose name starts with `prefix`. Throws if none applies. */
export function damageRandomFile(
  target: DamageTarget,
  {
    kinds = damageKinds,
    prefix = '',
  }: { readonly kinds?: readonly DamageKind[]; readonly prefix?: string } = {},
): FileDamage {
  const { data, olderCopies, random } = target;
  for (let attempt = 0; attempt < 1_000; attempt++) {
    const kind = oneOf(random, kinds);
    const file = pickFile(data, random, prefix);
    const path = join(data, file);
    const bytes = readFileSync(path);
    const versions = olderCopies
      .filter((copy) => existsSync(join(copy, file)))
      .map((copy) => readFileSync(join(copy, file)))
      .filter((version) => !version.equals(bytes));
    const older = versions.length === 0 ? undefined : oneOf(random, versions);
    const details = damages[kind]({ ...target, path, bytes, older });
    if (details !== undefined) return { kind, file, details };
  }
  throw new Error(`none of ${kinds.join(', ')} applies to a file in ${join(data, prefix)}`);
}

/** Finds the error with which a node refused to start, if it names the damaged file or its folder, and the guide. */
export function findRefusal(output: string, data: string, file: string): string | undefined {
  const path = join(data, file.split('/')[0] ?? '');
  const line = output
    .split('\n')
    .findLast((text) => text.includes('damaged-storage.md') && text.includes(path));
  return line?.slice(line.indexOf(path) + data.length + 1).split('. ')[0];
}

/** Favours the stores and the segments, where the most can go wrong. Skips empty files. */
function pickFile(data: string, random: FuzzRandom, prefix = ''): string {
  const files = readdirSync(data, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(data, join(entry.parentPath, entry.name)))
    .filter((file) => file.startsWith(prefix) && statSync(join(data, file)).size > 0)
    .sort();
  const area = oneOf(random, [/^meta\/data.mdb$/, /^meta\/data.mdb$/, /^logs\//, /^(?!logs\/)/]);
  const inArea = files.filter((file) => area.test(file));
  return oneOf(random, inArea.length > 0 ? inArea : files);
}

/** Favours bytes that are not zero and their neighbours, since much of a store is unused space. */
function pickByte(bytes: Buffer, random: FuzzRandom): number {
  let at = random.below(bytes.length);
  for (let tries = 0; tries < 50 && bytes[at] === 0; tries++) at = random.below(bytes.length);
  return Math.min(at + random.below(4), bytes.length - 1);
}

function blockStart(position: number, size: number): number {
  return position - (position % size);
}

/** Overwrites a sector or a page, unless that would change nothing. */
function replaceBlock(
  { path, bytes, random }: FileTarget,
  replacement: (at: number, size: number) => Buffer | undefined,
): string | undefined {
  const size = oneOf(random, [512, 4_096]);
  const at = blockStart(pickByte(bytes, random), size);
  const changed = Buffer.from(bytes);
  replacement(at, size)?.copy(changed, at);
  if (changed.equals(bytes)) return undefined;
  writeFileSync(path, changed);
  return `${size} bytes at ${at}`;
}
