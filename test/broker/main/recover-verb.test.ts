import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { clusterRecoverCommand } from '../../../broker/main/recover-command.ts';
import { runCommand } from '../../../client/cli/command-line.ts';
import { startSingleNode } from './lone-node.ts';

let data: string;
beforeEach(async () => {
  data = await mkdtemp(join(tmpdir(), 'highwater-recover-'));
  await serveAndStop();
});
afterEach(() => rm(data, { recursive: true }));

async function serveAndStop(): Promise<void> {
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness(), { timeout: 10_000 }).toEqual([]);
  await node.stop();
}

async function recover(...words: readonly string[]) {
  let err = '';
  const host = {
    out: { write: () => true, once: () => undefined },
    err: { write: (text: Uint8Array | string) => (err += text.toString()) !== '', once() {} },
    signal: new AbortController().signal,
    environment: {},
  };
  const verb = { name: 'cluster recover', summary: '', ...clusterRecoverCommand };
  const code = await runCommand(verb, ['--data', data, ...words], host);
  return { code, err };
}

it('a survivor that is recovered twice serves', async () => {
  expect(await recover('--accept-loss')).toEqual({ code: 0, err: '' });
  expect(await recover('--accept-loss')).toEqual({ code: 0, err: '' });
  await serveAndStop();
});

it('an address that is none is told before anything is decided', async () => {
  const { code, err } = await recover('--address', 'here');
  expect(code).toBe(1);
  expect(err).toContain('expected host:port');
});

it('a survivor whose store was removed is told what it lacks', async () => {
  await rm(join(data, 'meta'), { recursive: true });
  expect((await recover()).err).toContain('is not the data directory');
  await expect(startSingleNode(data)).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
  expect((await recover('--accept-loss')).err).toContain('the votes of this controller');
});
