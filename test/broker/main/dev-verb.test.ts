import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { devCommand } from '../../../broker/testing/dev/dev-command.ts';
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
  const code = runCommand({ name: 'dev', summary: '', ...devCommand }, ['--data', data], host);
  onTestFinished(async () => {
    stop.abort();
    await code;
  });
  return { text, code };
}

it('reports that the web console port is in use', async () => {
  const { data, consolePort } = await oneNode();
  const other = createServer();
  onTestFinished(() => void other.close());
  await new Promise<void>((resolve) => other.listen(consolePort, '127.0.0.1', resolve));
  const { text, code } = runDev(data);
  expect(await code).toBe(1);
  expect(text.err).toContain(`port ${consolePort} of the cluster in ${data} is in use`);
});

it('stops a node whose disk fails, prints the cause and offers a restart', async () => {
  const { data, consolePort, nodes } = await oneNode();
  const { text } = runDev(data);
  const pollOptions = { timeout: 10_000 };
  await expect.poll(() => text.out, pollOptions).toContain('Console');
  await using client = await connect({ brokers: nodes.map(({ grpc }) => grpc) });
  await failDisk(client, data);
  await expect
    .poll(() => text.err, pollOptions)
    .toMatch(/^node 1 stopped after a fatal error: .*ENOTDIR/);
  const controls = await fetch(`http://127.0.0.1:${consolePort}/api/controls`);
  expect(await controls.json()).toEqual({
    nodes: [{ id: 1, condition: 'killed', offers: ['restart'] }],
  });
});
