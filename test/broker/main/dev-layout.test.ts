import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { devVerb } from '../../../broker/testing/dev/dev-command.ts';
import { devLayout } from '../../../broker/testing/dev/layout.ts';
import { runCommand } from '../../../client/cli/command-line.ts';
import { nodeFileSystem } from '../../../proto/runtime/node/node-file-system.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

const built = new URL('../../../dist/broker/testing/dev/layout.js', import.meta.url).href;
const firstStart = `import { devLayout } from '${built}'; await devLayout(process.cwd(), { count: 1 });`;

it('a layout that could not be written is chosen anew by the next start', async (context) => {
  const { root: cwd, dispose } = await scratch();
  context.onTestFinished(dispose);
  const withoutRoom = ['-c', 'ulimit -f 0 && exec "$@"', 'sh', process.execPath];
  const words = [...withoutRoom, '--input-type=module', '--eval', firstStart];
  expect(spawnSync('sh', words, { cwd, encoding: 'utf8' }).stderr).toContain('EFBIG');
  expect((await devLayout(cwd, { count: 1 })).nodes).toHaveLength(1);
});

/** A directory that has held one node of `dev --processes`, and what `highwater dev` says to it. */
async function usedBefore() {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const layout = await devLayout(root, { count: 1, hasProxies: true });
  return { root, layout, dev: (...words: readonly string[]) => stoppedDev(root, words) };
}

/** The exit code of a `highwater dev` that is told to stop as it begins, and what it says. */
async function stoppedDev(root: string, words: readonly string[] = []): Promise<string> {
  let said = '';
  const sink = {
    write: (text: Uint8Array | string) => (said += text.toString()) !== '',
    once() {},
  };
  const host = { out: sink, err: sink, signal: AbortSignal.abort(), environment: {} };
  const verb = { name: 'dev', summary: '', ...devVerb };
  return `${await runCommand(verb, [...words, '--data', root], host)} ${said}`;
}

it('a directory is not started as another cluster than it holds', async () => {
  const { dev } = await usedBefore();
  expect(await dev('--processes', '--nodes', '2')).toMatch(/^2 .* of 1 nodes, not 2/);
  expect(await dev()).toMatch(/^1 .* start it with highwater dev --processes/);
});

it.each(['', '{}', 'null', '{"nodes":3,"ports":[1]}'])(
  'a cluster.json of "%s" is refused by its name',
  async (text) => {
    const { root, dev } = await usedBefore();
    writeFileSync(join(root, 'cluster.json'), text);
    expect(await dev()).toMatch(/^1 .*cluster\.json .*\[INVALID_CONFIG\]\n$/);
  },
);

it('a cluster whose port is taken, or that runs already, says so', async () => {
  const { root, layout, dev } = await usedBefore();
  const port = Number(layout.nodes[0]?.peerFound.split(':')[1]);
  const other = createServer();
  onTestFinished(() => void other.close());
  await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve));
  expect(await dev('--processes')).toMatch(new RegExp(`^1 .* port ${port}, .* is taken`));
  const lock = await nodeFileSystem({}).lock(join(root, 'cluster.lock'));
  expect(lock).toBeDefined();
  expect(await dev('--processes')).toMatch(/^1 .* is running already/);
  await lock?.release();
});

it('a cluster that cannot become ready is stopped by Ctrl-C', async () => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  await (await startCluster({ data: root })).close();
  for (const lost of ['node-2', 'node-3']) rmSync(join(root, lost), { recursive: true });
  expect(await stoppedDev(root)).toBe('0 ');
});
