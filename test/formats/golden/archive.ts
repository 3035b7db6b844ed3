/** Stores each capture as one file of gzipped JSON, in the folder of its feature level. */
import { createHash } from 'node:crypto';
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import type { SavedCall } from './capture-grpc.ts';
import type { NodeExpectation } from './capture-node.ts';

/** File contents by path, in base64. Each is gzipped first, because the journal is mostly zeros. */
export type PackedFiles = Readonly<Record<string, string>>;

interface Captures {
  readonly node: { readonly files: PackedFiles; readonly expected: NodeExpectation };
  readonly 'queue-node': { readonly files: PackedFiles };
  readonly 'stopped-node': { readonly files: PackedFiles };
  readonly bucket: PackedFiles;
  /** The bytes of each connection, in base64. */
  readonly wire: readonly { readonly there: string; readonly back: string }[];
  readonly grpc: readonly SavedCall[];
  readonly schema: readonly string[];
}

const { maxFeatureLevel } = featureLevels;
/** Includes the retired levels, whose rows and objects remain in a cluster that was finalized. */
export const capturedLevels = Array.from({ length: maxFeatureLevel }, (_, index) => index + 1);

/** The levels whose formats may no longer change, each with the digest of its files. */
export const frozenLevels: ReadonlyMap<number, string> = new Map([
  [1, '71de7d4556bd3fb551352085b742e8e80bae72a40b4613b157ff70565eef920b'],
  [2, '38e1ada5ba028c868a075cb1381d1cf599911cc53f751c4047ae1f04e323c460'],
]);

export async function digestOfLevel(level: number): Promise<string> {
  const directory = dirname(capturePath(level, 'node'));
  const hash = createHash('sha256');
  for (const name of (await readdir(directory)).toSorted())
    hash.update(await readFile(join(directory, name)));
  return hash.digest('hex');
}

/** Replaces a capture of the newest level. */
export function saveCapture<Name extends keyof Captures>(
  name: Name,
  capture: Captures[Name],
): Promise<void> {
  return write(capturePath(maxFeatureLevel, name), gzipSync(JSON.stringify(capture)));
}

export async function loadCapture<Name extends keyof Captures>(
  level: number,
  name: Name,
): Promise<Captures[Name]> {
  return JSON.parse(
    gunzipSync(await readFile(capturePath(level, name))).toString(),
  ) as Captures[Name];
}

export function packFiles(files: Iterable<readonly [string, Buffer]>): PackedFiles {
  return Object.fromEntries(
    Array.from(files, ([path, bytes]) => [path, gzipSync(bytes).toString('base64')]),
  );
}

export async function unpackFiles(files: PackedFiles, directory: string): Promise<void> {
  for (const [path, packed] of Object.entries(files))
    await write(join(directory, path), gunzipSync(Buffer.from(packed, 'base64')));
}

function capturePath(level: number, name: string): string {
  return packagePath(`test/formats/golden/level-${level}/${name}.json.gz`);
}

async function write(path: string, bytes: Buffer): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, bytes);
}
