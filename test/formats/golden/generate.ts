/** `npm run golden`: replaces the golden data of the newest feature level with this build's. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { readTree } from '../../support/read-tree.ts';
import {
  digestOfLevel,
  frozenLevels,
  type PackedFiles,
  packFiles,
  saveCapture,
} from './archive.ts';
import { captureBucket } from './capture-bucket.ts';
import { captureGrpc } from './capture-grpc.ts';
import { writeNode } from './capture-node.ts';
import { captureWire } from './capture-wire.ts';
import { writeQueueNode } from './queue-state.ts';
import { schemaLines } from './schema-lines.ts';
import { writeStoppedNode } from './stopped-node.ts';

/** Packs the data directory that `write` fills, without its lock files. */
async function captureDirectory<Expected>(
  write: (directory: string) => Promise<Expected>,
): Promise<{ files: PackedFiles; expected: Expected }> {
  const scratch = await mkdtemp(join(tmpdir(), 'highwater-golden-'));
  try {
    const expected = await write(join(scratch, 'node'));
    const files = [...(await readTree(join(scratch, 'node')))];
    return { files: packFiles(files.filter(([path]) => !/lock(\.mdb)?$/.test(path))), expected };
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

const base64 = (chunks: readonly Buffer[]): string => Buffer.concat(chunks).toString('base64');

const level = featureLevels.maxFeatureLevel;
if (frozenLevels.has(level))
  throw new Error(
    `feature level ${level} is frozen; add a level in proto/model/cluster/feature-levels.ts`,
  );

await saveCapture('schema', schemaLines());
await saveCapture('node', await captureDirectory(writeNode));
await saveCapture('queue-node', await captureDirectory(writeQueueNode));
await saveCapture('stopped-node', await captureDirectory(writeStoppedNode));
await saveCapture('bucket', packFiles(await captureBucket()));
await saveCapture('grpc', await captureGrpc());
await saveCapture(
  'wire',
  (await captureWire()).map(({ there, back }) => ({ there: base64(there), back: base64(back) })),
);
console.log(`To freeze level ${level}, add it to frozenLevels with ${await digestOfLevel(level)}`);
