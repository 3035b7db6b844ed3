import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { serverCommand } from '../../../broker/main/server-command.ts';
import { freePorts } from '../../../broker/testing/free-ports.ts';
import { runCommand } from '../../../client/cli/command-line.ts';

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
