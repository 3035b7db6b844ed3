/** What a node finds of its last stop when it is started again, at once or after a start that failed. */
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

it('a node whose ports are any free ones serves after a restart too', async () => {
  await startAndStop();
  await startAndStop();
});

it('a start that fails leaves a stop in order as it was: the next one lacks nothing', async () => {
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

it('a start that cannot open its store leaves a stop in order as it was', async () => {
  await startAndStop();
  const [store, aside] = [join(data, 'meta'), join(data, 'meta-aside')];
  await rename(store, aside);
  await writeFile(store, 'no store');
  await expect(startSingleNode(data)).rejects.toThrow();
  await rm(store);
  await rename(aside, store);
  const directory = await DataDirectory.open(nodeFileSystem(), data);
  expect(directory.cleanShutdown).toBeDefined();
  await directory.release();
});

it('a start that cannot reach its logs leaves a stop in order as it was', async () => {
  await startAndStop();
  const [logs, aside] = [join(data, 'logs'), join(data, 'logs-aside')];
  await rename(logs, aside);
  // As to a disk that is not mounted.
  await symlink(join(data, 'nowhere'), logs);
  await expect(startSingleNode(data)).rejects.toThrow();
  await rm(logs);
  await rename(aside, logs);
  const directory = await DataDirectory.open(nodeFileSystem(), data);
  expect(directory.cleanShutdown).toBeDefined();
  await directory.release();
});

it('a controller whose store was removed is refused, however often: it has forgotten its votes', async () => {
  await startAndStop();
  await rm(join(data, 'meta'), { recursive: true });
  for (const _ of ['first', 'again'])
    await expect(startSingleNode(data)).rejects.toThrow(/has lost the votes of this controller/);
});
