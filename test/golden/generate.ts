/**
 * `npx tsx test/golden/generate.ts <level>` captures golden data from the current build. It only
 * adds the kinds of data that the level lacks, and never overwrites existing data.
 */
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { captureBucket } from './capture-bucket.ts';
import { captureGrpc } from './capture-grpc.ts';
import { packDirectory, writeNode } from './capture-node.ts';
import { captureWire } from './capture-wire.ts';
import { writeQueueNode } from './queue-state.ts';

async function generate(level: string): Promise<void> {
  const target = fileURLToPath(new URL(`level-${level}`, import.meta.url));
  if (!/^[1-9]\d*$/.test(level)) throw new Error('usage: npx tsx test/golden/generate.ts <level>');
  await mkdir(target, { recursive: true });
  const missing = Object.entries(kinds).filter(([name]) => !existsSync(join(target, name)));
  if (missing.length === 0)
    throw new Error(`${target} is already complete; golden data must not be regenerated`);
  for (const [, write] of missing) await write(target);
}

/** The generator for each file or folder of a level. */
const kinds: Readonly<Record<string, (target: string) => Promise<void>>> = {
  node: saveNode,
  'queue-node': (target) => saveDirectory(join(target, 'queue-node'), writeQueueNode),
  wire: saveWire,
  'grpc.json.gz': saveGrpc,
  bucket: saveBucket,
};

async function saveNode(target: string): Promise<void> {
  const expectation = await saveDirectory(join(target, 'node'), writeNode);
  await writeFile(join(target, 'node.json'), `${JSON.stringify(expectation, undefined, 2)}\n`);
}

async function saveDirectory<Result>(
  target: string,
  write: (directory: string) => Promise<Result>,
): Promise<Result> {
  const scratch = await mkdtemp(join(tmpdir(), 'highwater-golden-'));
  try {
    const result = await write(join(scratch, 'node'));
    await packDirectory(join(scratch, 'node'), target);
    return result;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

async function saveWire(target: string): Promise<void> {
  const conversations = await captureWire();
  await mkdir(join(target, 'wire'));
  for (const [number, { there, back }] of conversations.entries()) {
    await writeFile(join(target, 'wire', `${number}-there.gz`), gzipSync(Buffer.concat(there)));
    await writeFile(join(target, 'wire', `${number}-back.gz`), gzipSync(Buffer.concat(back)));
  }
}

async function saveGrpc(target: string): Promise<void> {
  const text = JSON.stringify(await captureGrpc());
  await writeFile(join(target, 'grpc.json.gz'), gzipSync(text, { level: 9 }));
}

async function saveBucket(target: string): Promise<void> {
  for (const [key, bytes] of await captureBucket()) {
    const path = join(target, 'bucket', `${key}.gz`);
    await mkdir(dirname(path), { recursive: true });
    await writeFile(path, gzipSync(bytes, { level: 9 }));
  }
}

await generate(process.argv[2] ?? '');
