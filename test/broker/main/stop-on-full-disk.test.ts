import { spawnSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, writeSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { serve } from '../../../broker/main/server-command.ts';
import { hang } from '../../support/runtime/disk-faults.ts';
import { MemoryKeyValueStorage } from '../../support/runtime/memory-key-value.ts';
import { singleNodeConfig, startSingleNode } from './lone-node.ts';

const mountable = process.platform === 'linux' && process.getuid?.() === 0;

/** Fills the disk. */
function fill(path: string): void {
  const file = openSync(path, 'w');
  const zeros = Buffer.alloc(4096);
  try {
    while (writeSync(file, zeros) > 0);
  } catch (caught) {
    expect(caught).toMatchObject({ code: 'ENOSPC' });
  } finally {
    closeSync(file);
  }
}

it.skipIf(!mountable)('shuts down cleanly on a completely full disk', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'highwater-full-'));
  const mounted = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=16m', 'tmpfs', root]);
  if (mounted.status !== 0) context.skip('mounting a tmpfs is not allowed here');
  try {
    const node = await startSingleNode(`${root}/data`);
    await expect.poll(() => node.broker?.readiness()).toEqual([]);
    fill(`${root}/other`);
    await node.stop();
    expect(existsSync(`${root}/data/clean-stop`)).toBe(true);
  } finally {
    spawnSync('umount', ['-l', root]);
    await rm(root, { recursive: true });
  }
});

it('exits with 1 if the disk hangs during shutdown', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-failing-'));
  const exit = vi.spyOn(process, 'exit').mockImplementation((code) => {
    throw new Error(`ended with ${code}`);
  });
  const storage = new MemoryKeyValueStorage();
  const settings = singleNodeConfig(data, { 'disk-stall-ms': '1000' });
  const machine = { ...createNodeMachine(settings), keyValue: storage.mount() };
  const stop = new AbortController();
  const value = (): void => {
    storage.faults.add(() => true, hang);
    stop.abort();
  };
  const served = serve(settings, machine, { signal: stop.signal, output: { value } });
  await expect(served).rejects.toThrow('ended with 1');
  exit.mockRestore();
  await rm(data, { recursive: true });
});

it('exits with 1 if the clean shutdown marker cannot be written', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-unmarked-'));
  const exit = vi.spyOn(process, 'exit').mockImplementation((code) => {
    throw new Error(`ended with ${code}`);
  });
  const settings = singleNodeConfig(data);
  const stop = new AbortController();
  const value = (): void => {
    // A file cannot replace a directory.
    mkdirSync(join(data, 'clean-stop'));
    stop.abort();
  };
  const host = { signal: stop.signal, output: { value } };
  await expect(serve(settings, createNodeMachine(settings), host)).rejects.toThrow('ended with 1');
  exit.mockRestore();
  await rm(data, { recursive: true });
});
