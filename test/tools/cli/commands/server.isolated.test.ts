/** These tests are isolated, because `serve` changes the V8 flags of the whole process. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, openSync, writeSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { serve, serverCommand } from '../../../../tools/cli/commands/server.ts';
import { runCommand } from '../../../../tools/lib/command-line/command-line.ts';
import { freePorts } from '../../../../tools/testing/free-ports.ts';
import { MemoryKeyValueStorage } from '../../../../tools/testing/virtual/memory-key-value.ts';
import { singleNodeConfig, startSingleNode } from '../../../broker/main/single-node.ts';
import { builtCommand } from '../../../support/built-command.ts';
import { hang } from '../../../support/runtime/disk-faults.ts';

describe('highwater server', () => {
  it('exits with 0 when stopped while waiting for the other voters', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-stop-'));
    const [http, absent] = await freePorts(2);
    const stop = new AbortController();
    const sink = { write: () => true, once: () => undefined };
    const settings = {
      data,
      quorum: `1@127.0.0.1:1,2@127.0.0.1:${absent}`,
      listen: '127.0.0.1:0',
      'peer-listen': '127.0.0.1:0',
      'http-listen': `127.0.0.1:${http}`,
      'log-level': 'silent',
    };
    const args = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
    const host = { out: sink, err: sink, signal: stop.signal, environment: {} };
    const code = runCommand({ name: 'server', summary: '', ...serverCommand }, args, host);
    const isAlive = () =>
      fetch(`http://127.0.0.1:${http}/healthz`).then(
        (response) => response.ok,
        () => false,
      );
    await expect.poll(isAlive).toBe(true);
    stop.abort();
    expect(await code).toBe(0);
    await rm(data, { recursive: true });
  });

  it('reports a start-up failure even if a stop was requested', async () => {
    let output = '';
    const sink = {
      write: (text: Uint8Array | string) => (output += text.toString()) !== '',
      once() {},
    };
    const host = { out: sink, err: sink, signal: AbortSignal.abort(), environment: {} };
    const args = ['--data', '/dev/null/nowhere', '--log-level', 'silent'];
    expect(await runCommand({ name: 'server', summary: '', ...serverCommand }, args, host)).toBe(1);
    expect(output).toContain('ENOTDIR');
  });
});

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

describe('highwater server with a failing data disk', () => {
  it.skipIf(!mountable)(
    'shuts down cleanly on a completely full disk',
    { tags: 'slow' },
    async (context) => {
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
    },
  );

  it('kills itself if the disk hangs during shutdown', { tags: 'slow' }, async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-failing-'));
    const kill = vi.spyOn(process, 'kill').mockImplementation((_, signal) => {
      throw new Error(`ended with ${signal}`);
    });
    const storage = new MemoryKeyValueStorage();
    const settings = singleNodeConfig(data, { 'disk-stall-ms': '1000' });
    const runtime = { ...createNodeRuntime(settings), keyValue: storage.mount() };
    const stop = new AbortController();
    const value = (): void => {
      storage.faults.add(() => true, hang);
      stop.abort();
    };
    const served = serve(settings, runtime, { signal: stop.signal, output: { value } });
    await expect(served).rejects.toThrow('ended with SIGKILL');
    kill.mockRestore();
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
    await expect(serve(settings, createNodeRuntime(settings), host)).rejects.toThrow(
      'ended with 1',
    );
    exit.mockRestore();
    await rm(data, { recursive: true });
  });
});

/** Runs a server process until it is ready, sends it SIGTERM, and returns how it ended. */
async function startAndStop({ log = '/dev/null', preload = '', stallMs = 10_000 }) {
  const root = await mkdtemp(join(tmpdir(), 'highwater-process-'));
  const [grpc, peer, http] = await freePorts(3);
  const settings = {
    data: join(root, 'data'),
    quorum: `1@127.0.0.1:${peer}`,
    listen: `127.0.0.1:${grpc}`,
    'peer-listen': `127.0.0.1:${peer}`,
    'http-listen': `127.0.0.1:${http}`,
    'disk-stall-ms': String(stallMs),
  };
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
  const preloadPath = join(root, 'preload.cjs');
  await writeFile(preloadPath, preload);
  const logFile = openSync(log, 'w');
  const node = spawn(process.execPath, ['-r', preloadPath, builtCommand, 'server', ...flags], {
    cwd: root,
    stdio: ['ignore', 'ignore', logFile],
  });
  closeSync(logFile);
  const ended = once(node, 'exit');
  onTestFinished(async () => {
    node.kill('SIGKILL');
    await ended;
    await rm(root, { recursive: true });
  });
  const isReady = () =>
    fetch(`http://127.0.0.1:${http}/readyz`, { signal: AbortSignal.timeout(1_000) }).then(
      (response) => response.ok,
      () => false,
    );
  await expect.poll(isReady).toBe(true);
  node.kill('SIGTERM');
  return ended;
}

describe('highwater server process', () => {
  it.skipIf(!existsSync('/dev/full'))(
    'serves and shuts down cleanly when its log output is on a full disk',
    { tags: 'slow' },
    async () => {
      expect(await startAndStop({ log: '/dev/full' })).toEqual([0, null]);
    },
  );

  it('ends although its I/O threads never return', { tags: 'slow' }, async () => {
    // Opening a pipe that has no writer blocks a thread, as a hung disk does.
    const preload = `
      require('node:child_process').execSync('mkfifo pipe');
      process.on('SIGTERM', () => {
        for (let i = 0; i < 128; i++) require('node:fs').open('pipe', () => {});
      });`;
    expect(await startAndStop({ preload, stallMs: 1_000 })).toEqual([null, 'SIGKILL']);
  });
});
