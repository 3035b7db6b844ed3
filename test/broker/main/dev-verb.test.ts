/** `highwater dev` with its nodes in this process, where something goes wrong. */
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { devVerb } from '../../../broker/testing/dev/dev-command.ts';
import { devLayout } from '../../../broker/testing/dev/layout.ts';
import { runCommand } from '../../../client/cli/command-line.ts';
import { connect } from '../../../client/connect.ts';
import { failDisk } from './failing-disk.ts';

async function oneNode() {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dev-'));
  onTestFinished(() => rm(data, { recursive: true, force: true }));
  return { data, ...(await devLayout(data, { count: 1 })) };
}

function runDev(data: string) {
  const text = { out: '', err: '' };
  const sink = (name: keyof typeof text) => ({
    write: (chunk: Uint8Array | string) => (text[name] += chunk.toString()) !== '',
    once: () => undefined,
  });
  const stop = new AbortController();
  const host = { out: sink('out'), err: sink('err'), signal: stop.signal, environment: {} };
  const code = runCommand({ name: 'dev', summary: '', ...devVerb }, ['--data', data], host);
  onTestFinished(async () => {
    stop.abort();
    await code;
  });
  return { text, code };
}

it('says whose port is taken, and what helps, where it is that of the dashboard', async () => {
  const { data, front } = await oneNode();
  const other = createServer();
  onTestFinished(() => void other.close());
  await new Promise<void>((listens) => other.listen(front, '127.0.0.1', listens));
  const { text, code } = runDev(data);
  expect(await code).toBe(1);
  expect(text.err).toContain(`port ${front}, which the cluster of ${data} has, is taken`);
});

it('a node whose disk fails ends as its process would, says why, and is offered a restart', async () => {
  const { data, front, nodes } = await oneNode();
  const { text } = runDev(data);
  const patient = { timeout: 10_000 };
  await expect.poll(() => text.out, patient).toContain('Dashboard');
  await using client = await connect({ brokers: nodes.map(({ grpc }) => grpc) });
  await failDisk(client, data);
  await expect.poll(() => text.err, patient).toMatch(/^node 1 has failed and ends: .*ENOTDIR/);
  const controls = await fetch(`http://127.0.0.1:${front}/api/controls`);
  expect(await controls.json()).toEqual({
    nodes: [{ id: 1, condition: 'killed', offers: ['restart'] }],
  });
});
