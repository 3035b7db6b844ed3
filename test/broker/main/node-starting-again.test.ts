import { mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../proto/runtime/node/node-file-system.ts';
import { startSingleNode } from './lone-node.ts';

let data: string;
beforeEach(async () => {
  data = await mkdtemp(join(tmpdir(), 'highwater-again-'));
});
afterEach(() => rm(data, { recursive: true }));

async function startAndStop(): Promise<void> {
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  await node.stop();
}

it('becomes ready again when its listeners use port 0', async () => {
  await startAndStop();
  await startAndStop();
});

it('keeps the clean shutdown marker when a wrong node ID or a busy port fails the start', async () => {
  await startAndStop();
  const other = createServer();
  await new Promise<void>((done) => other.listen(0, '127.0.0.1', done));
  const taken = `127.0.0.1:${(other.address() as AddressInfo).port}`;
  const mistakes = [
    { 'node-id': '2' },
    { 'http-listen': taken },
    { listen: taken },
    { 'peer-listen': taken },
  ];
  for (const mistake of mistakes) {
    await expect(startSingleNode(data, mistake)).rejects.toThrow();
    const directory = await DataDirectory.open(nodeFileSystem(), data);
    expect(directory.cleanShutdown, JSON.stringify(mistake)).toBeDefined();
    await directory.release();
  }
  await new Promise((done) => other.close(done));
});

it('keeps the clean shutdown marker when the meta store cannot be opened', async () => {
  await startAndStop();
  const [store, backup] = [join(data, 'meta'), join(data, 'meta-aside')];
  await rename(store, backup);
  await writeFile(store, 'no store');
  await expect(startSingleNode(data)).rejects.toThrow();
  await rm(store);
  await rename(backup, store);
  const directory = await DataDirectory.open(nodeFileSystem(), data);
  expect(directory.cleanShutdown).toBeDefined();
  await directory.release();
});

it('keeps the clean shutdown marker when the logs directory is unreachable', async () => {
  await startAndStop();
  const [logs, backup] = [join(data, 'logs'), join(data, 'logs-aside')];
  await rename(logs, backup);
  // Simulates a link to a disk that is not mounted.
  await symlink(join(data, 'nowhere'), logs);
  await expect(startSingleNode(data)).rejects.toThrow();
  await rm(logs);
  await rename(backup, logs);
  const directory = await DataDirectory.open(nodeFileSystem(), data);
  expect(directory.cleanShutdown).toBeDefined();
  await directory.release();
});

it('fails every start of a controller whose meta store was deleted', async () => {
  await startAndStop();
  await rm(join(data, 'meta'), { recursive: true });
  for (const _ of ['first', 'again'])
    await expect(startSingleNode(data)).rejects.toThrow(/has lost this controller's Raft state/);
});
