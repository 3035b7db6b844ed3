import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { builtCommand } from '../support/built-command.ts';
import { ProcessCluster } from '../support/process-cluster.ts';

it('a server without TLS keeps running after SIGHUP', async () => {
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

it('highwater dev stops cleanly on SIGHUP', async () => {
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
