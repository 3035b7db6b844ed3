import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { builtCommand } from '../../support/built-command.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import { readProjectFile } from '../../support/repository.ts';

const printLibrariesOnExit = `data:text/javascript,process.on('exit', () => console.error(process.report.getReport().sharedObjects.join()))`;

async function loadedLibraries(...command: string[]): Promise<string> {
  const args = ['--import', printLibrariesOnExit, builtCommand, ...command, '--help'];
  return (await promisify(execFile)(process.execPath, args)).stderr;
}

describe('bundled CLI', () => {
  it('loads LMDB for the server command but not for client commands', {
    tags: 'slow',
  }, async () => {
    expect(await loadedLibraries('server')).toContain('lmdb');
    expect(await loadedLibraries('topic', 'list')).not.toContain('lmdb');
  });

  it('refuses a Node that is older than package.json allows, before using APIs that it lacks', async () => {
    const { engines } = JSON.parse(readProjectFile('package.json')) as {
      engines: { node: string };
    };
    const oldest = Number(engines.node.replace('>=', ''));
    const older = `${oldest - 1}.9.0`;
    const fakeOldNode = `data:text/javascript,delete process.getBuiltinModule; Object.defineProperty(process.versions, 'node', { value: '${older}' })`;
    const run = promisify(execFile)(process.execPath, [
      '--import',
      fakeOldNode,
      builtCommand,
      'version',
    ]);
    await expect(run).rejects.toMatchObject({
      code: 1,
      stderr: `highwater: Node ${oldest} or later is required, but this is ${older}\n`,
    });
  });
});

describe('highwater executable', () => {
  // npx sets the executable bit only once, not after `dist` is rebuilt.
  it.skipIf(process.platform === 'win32')('can be executed directly', async () => {
    const { stdout } = await promisify(execFile)(builtCommand, ['version']);
    expect(stdout).toMatch(/\d+\.\d+\.\d+/);
  });
});

describe('signal handling', () => {
  it('a server without TLS keeps running after SIGHUP', { tags: 'slow' }, async () => {
    const cluster = await ProcessCluster.start({ nodes: 1 });
    try {
      const node = cluster.node(1);
      process.kill(node.pid, 'SIGHUP');
      // SIGHUP is handled before the following SIGTERM.
      expect(await node.kill('SIGTERM')).toBe(0);
    } finally {
      await cluster.stop();
    }
  });

  const early = ['SIGHUP', 'SIGUSR1'];
  it.each(early)(
    'a server ignores a %s that arrives while its modules are loading',
    { tags: 'slow' },
    async (signal) => {
      const data = await mkdtemp(join(tmpdir(), 'highwater-hang-up-'));
      const atFirstListener = `process.on('newListener', function send(name) {
    if (name !== 'SIGHUP') return;
    process.off('newListener', send);
    process.nextTick(() => process.kill(process.pid, '${signal}'));
  });`;
      const preload = `--import=data:text/javascript,${encodeURIComponent(atFirstListener)}`;
      const ports = ['listen', 'peer-listen', 'http-listen'].map((name) => `--${name}=127.0.0.1:0`);
      const args = [preload, '--inspect-port=0', builtCommand, 'server', '--data', data, ...ports];
      const server = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
      const ended = once(server, 'close');
      try {
        let log = '';
        for await (const chunk of server.stderr) {
          log += String(chunk);
          if (log.includes('lease-held')) break;
        }
        expect(log).toContain('lease-held');
        expect(log).not.toContain('Debugger');
      } finally {
        server.kill('SIGKILL');
        await ended;
        await rm(data, { recursive: true });
      }
    },
  );

  it('highwater dev stops cleanly on SIGHUP', { tags: 'slow' }, async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-hang-up-'));
    const dev = spawn(process.execPath, [builtCommand, 'dev', '--nodes', '1', '--data', data], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const ended = once(dev, 'exit');
    try {
      await once(dev.stdout, 'data');
      dev.kill('SIGHUP');
      expect(await ended).toEqual([0, null]);
    } finally {
      dev.kill('SIGKILL');
      await ended;
      await rm(data, { recursive: true });
    }
  });
});
