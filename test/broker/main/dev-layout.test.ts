import { spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { devCommand } from '../../../broker/testing/dev/dev-command.ts';
import { devLayout } from '../../../broker/testing/dev/layout.ts';
import { runCommand } from '../../../client/cli/command-line.ts';
import { nodeFileSystem } from '../../../proto/runtime/node/node-file-system.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

const built = new URL('../../../dist/broker/testing/dev/layout.js', import.meta.url).href;
const firstStart = `import { devLayout } from '${built}'; await devLayout(process.cwd(), { count: 1 });`;

it('chooses a new layout if the previous start failed to write one', async (context) => {
  const { root: cwd, dispose } = await scratch();
  context.onTestFinished(dispose);
  const withNoFileSpace = ['-c', 'ulimit -f 0 && exec "$@"', 'sh', process.execPath];
  const args = [...withNoFileSpace, '--input-type=module', '--eval', firstStart];
  expect(spawnSync('sh', args, { cwd, encoding: 'utf8' }).stderr).toContain('EFBIG');
  expect((await devLayout(cwd, { count: 1 })).nodes).toHaveLength(1);
});

/** Creates the directory of a one-node `dev --processes` cluster. */
async function existingCluster() {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const layout = await devLayout(root, { count: 1, hasProxies: true });
  return { root, layout, dev: (...args: readonly string[]) => runInterruptedDev(root, args) };
}

/** Runs `highwater dev` with an aborted signal, and returns its exit code and output. */
async function runInterruptedDev(root: string, args: readonly string[] = []): Promise<string> {
  let output = '';
  const sink = {
    write: (text: Uint8Array | string) => (output += text.toString()) !== '',
    once() {},
  };
  const host = { out: sink, err: sink, signal: AbortSignal.abort(), environment: {} };
  const command = { name: 'dev', summary: '', ...devCommand };
  return `${await runCommand(command, [...args, '--data', root], host)} ${output}`;
}

it('rejects a node count or mode that does not match the directory', async () => {
  const { dev } = await existingCluster();
  expect(await dev('--processes', '--nodes', '2')).toMatch(/^2 .* of 1 nodes, not 2/);
  expect(await dev()).toMatch(/^1 .* start it with highwater dev --processes/);
});

it.each(['', '{}', 'null', '{"nodes":3,"ports":[1]}'])(
  'rejects a cluster.json containing "%s" and names the file',
  async (text) => {
    const { root, dev } = await existingCluster();
    writeFileSync(join(root, 'cluster.json'), text);
    expect(await dev()).toMatch(/^1 .*cluster\.json .*\[INVALID_CONFIG\]\n$/);
  },
);

it('reports a port that is in use, or a cluster that is already running', async () => {
  const { root, layout, dev } = await existingCluster();
  const port = Number(layout.nodes[0]?.peerAdvertised.split(':')[1]);
  const other = createServer();
  onTestFinished(() => void other.close());
  await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve));
  expect(await dev('--processes')).toMatch(new RegExp(`^1 .* port ${port} .* is in use`));
  const lock = await nodeFileSystem({}).lock(join(root, 'cluster.lock'));
  expect(lock).toBeDefined();
  expect(await dev('--processes')).toMatch(/^1 .* is already running/);
  await lock?.release();
});

it('stops on Ctrl-C when the cluster cannot become ready', async () => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  await (await startCluster({ data: root })).close();
  for (const lost of ['node-2', 'node-3']) rmSync(join(root, lost), { recursive: true });
  expect(await runInterruptedDev(root)).toBe('0 ');
});
