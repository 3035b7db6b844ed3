import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { builtCommand } from '../support/built-command.ts';

it.skipIf(!existsSync('/dev/full'))(
  'serves and shuts down cleanly when its log output is on a full disk',
  async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-full-log-'));
    const [grpc, peer, http] = await freePorts(3);
    const settings = {
      data,
      quorum: `1@127.0.0.1:${peer}`,
      listen: `127.0.0.1:${grpc}`,
      'peer-listen': `127.0.0.1:${peer}`,
      'http-listen': `127.0.0.1:${http}`,
    };
    const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
    const log = openSync('/dev/full', 'w');
    const node = spawn(process.execPath, [builtCommand, 'server', ...flags], {
      stdio: ['ignore', 'ignore', log],
    });
    closeSync(log);
    const ended = once(node, 'exit');
    const isReady = () =>
      fetch(`http://127.0.0.1:${http}/readyz`, { signal: AbortSignal.timeout(1_000) }).then(
        (response) => response.ok,
        () => false,
      );
    try {
      await expect.poll(isReady, { timeout: 15_000 }).toBe(true);
      node.kill('SIGTERM');
      expect(await ended).toEqual([0, null]);
    } finally {
      node.kill('SIGKILL');
      await ended;
      await rm(data, { recursive: true });
    }
  },
);
