import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createConnection, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import { connect } from '../../../client/connect.ts';
import { createDevCommand } from '../../../tools/dev/dev-command.ts';
import { runCommand } from '../../../tools/lib/command-line/command-line.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { devLayout } from '../../../tools/testing/saved-layout.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../support/built-command.ts';
import { failDisk } from '../testing/failing-disk.ts';

async function oneNode() {
  const data = await mkdtemp(join(tmpdir(), 'highwater-dev-'));
  onTestFinished(() => rm(data, { recursive: true, force: true }));
  return { data, ...(await devLayout(data, { count: 1 })) };
}

function runDev(data: string, ...args: string[]) {
  const text = { out: '', err: '' };
  const sink = (name: keyof typeof text) => ({
    write: (chunk: Uint8Array | string) => (text[name] += chunk.toString()) !== '',
    once: () => undefined,
  });
  const stop = new AbortController();
  const host = { out: sink('out'), err: sink('err'), signal: stop.signal, environment: {} };
  const code = runCommand(
    { name: 'dev', summary: '', ...createDevCommand() },
    ['--data', data, ...args],
    host,
  );
  onTestFinished(async () => {
    stop.abort();
    await code;
  });
  return { text, code, stop };
}

describe('highwater dev', () => {
  it('rejects a --port that is unavailable or differs from that of the saved cluster', async () => {
    const { data } = await oneNode();
    for (const [directory, message] of [
      [data, 'must keep its address'],
      [join(data, 'new'), 'not all available'],
    ] as const) {
      const { text, code } = runDev(directory, '--port', '65535');
      expect(await code).toBe(2);
      expect(text.err).toContain(message);
    }
  });

  it.each([
    [['--network', 'moon'], 'unknown network preset "moon"; expected one of local, zones,'],
    [
      ['--processes', '--link', '1-4:5ms'],
      'unknown node 4; expected one of 1, 2, 3, nodes, client',
    ],
  ])('refuses %j before it writes anything', async (args, message) => {
    const data = join((await oneNode()).data, 'new');
    const { text, code } = runDev(data, ...args);
    expect([await code, existsSync(data)]).toEqual([2, false]);
    expect(text.err).toContain(message);
  });

  it.each([['--nodes', '1'], ['--processes']])(
    'runs on the network in its banner, with %j',
    { tags: 'slow' },
    async (...mode) => {
      const { data, nodes } = await oneNode();
      const { text } = runDev(data, ...mode, '--network', 'zones', '--link', 'client-1:100ms');
      await expect
        .poll(() => text.out)
        .toMatch(/Network +zones: 2 ms between nodes\n +with the link client-1:100ms\n/);
      await using client = await connect({ brokers: nodes.map(({ grpc }) => grpc) });
      const startMs = performance.now();
      await client.admin.describeCluster();
      expect(performance.now() - startMs).toBeGreaterThanOrEqual(99);
    },
  );

  it.each([[[]], [['--processes']]])(
    'names the timeouts for a link that is too long to connect, and stops on Ctrl-C, with %j',
    { tags: 'slow' },
    async (mode) => {
      const data = join((await oneNode()).data, 'new');
      const args = ['--link', '1-3:10s', '--config', 'election-ms=30s', '-c', 'session-ms=40s'];
      const { text, code, stop } = runDev(data, ...mode, ...args);
      await expect.poll(() => existsSync(join(data, 'node-3'))).toBe(true);
      expect(text.err).toMatch(
        /^session-ms is 40000, .* Set session-ms to 96000 on every node.\n$/,
      );
      stop.abort();
      expect(await code).toBe(0);
    },
  );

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
    await expect.poll(() => text.out).toContain('Console');
    await using client = await connect({ brokers: nodes.map(({ grpc }) => grpc) });
    await failDisk(client, data);
    await expect.poll(() => text.err).toMatch(/^node 1 stopped after a fatal error: .*ENOTDIR/);
    const controls = await fetch(`http://127.0.0.1:${consolePort}/api/controls`);
    expect(await controls.json()).toMatchObject({
      nodes: [{ id: 1, condition: 'killed', actions: ['restart'] }],
    });
  });
});

const built = new URL('../../../dist/tools/testing/saved-layout.js', import.meta.url).href;
const firstStart = `import { devLayout } from '${built}'; await devLayout(process.cwd(), { count: 1 });`;

describe('highwater dev data directory', () => {
  it('starts afresh if the previous start failed to write cluster.json', {
    tags: 'slow',
  }, async (context) => {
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
    const layout = await devLayout(root, { count: 1 });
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
    const command = { name: 'dev', summary: '', ...createDevCommand() };
    return `${await runCommand(command, [...args, '--data', root], host)} ${output}`;
  }

  it('rejects a node count that does not match the directory', async () => {
    const { dev } = await existingCluster();
    expect(await dev('--processes', '--nodes', '2')).toMatch(/^2 .* of 1 nodes, not 2/);
  });

  it.each(['', '{}', 'null', '{"nodes":3,"ports":[1]}'])(
    'rejects a cluster.json containing "%s" and names the file',
    async (text) => {
      const { root, dev } = await existingCluster();
      writeFileSync(join(root, 'cluster.json'), text);
      expect(await dev()).toMatch(/^1 .*cluster\.json .*\[INVALID_CONFIG\]\n$/);
    },
  );

  it('keeps the voter addresses that version 0.1.0 gave to a cluster of processes', async () => {
    const { root } = await existingCluster();
    writeFileSync(join(root, 'cluster.json'), '{"nodes":1,"ports":[9092,9093,9094,9095,9096]}');
    expect(await devLayout(root, { count: 1 })).toMatchObject({
      nodes: [{ peer: '127.0.0.1:9095' }],
      quorum: '1@127.0.0.1:9095',
      consolePort: 9096,
    });
  });

  it("reports that a node's port is in use", { tags: 'slow' }, async () => {
    const { root, layout } = await existingCluster();
    const port = Number(layout.nodes[0]?.peer.split(':')[1]);
    const other = createServer();
    onTestFinished(() => void other.close());
    await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve));
    const { text, code } = runDev(root, '--processes');
    expect(await code).toBe(1);
    expect(text.err).toMatch(new RegExp(`cannot listen on 127.0.0.1:${port}: .* in use`));
  });

  it('reports a cluster that is already running', async () => {
    const { root, dev } = await existingCluster();
    const lock = await nodeFileSystem({}).lock(join(root, 'cluster.lock'));
    expect(lock).toBeDefined();
    expect(await dev('--processes')).toMatch(/^1 .* is already running/);
    await lock?.release();
  });

  it('stops on Ctrl-C when the cluster cannot become ready', { tags: 'slow' }, async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    await (await startDevCluster({ data: root })).close();
    for (const lost of ['node-2', 'node-3']) rmSync(join(root, lost), { recursive: true });
    expect(await runInterruptedDev(root)).toBe('0 ');
  });
});

describe('highwater dev --processes', () => {
  let data: string;

  beforeAll(async () => {
    data = await mkdtemp(join(tmpdir(), 'highwater-dev-'));
  });

  afterAll(() => rm(data, { recursive: true, force: true }));

  it('stops its nodes when the parent process is killed', { tags: 'slow' }, async () => {
    const { nodes } = await devLayout(data, { count: 1 });
    const parent = spawn(process.execPath, [builtCommand, 'dev', '--processes', '--data', data]);
    await once(parent.stdout, 'data');
    parent.kill('SIGKILL');
    await once(parent, 'exit');
    while (await isListening(nodes[0]?.http)) await new Promise((next) => setTimeout(next, 20));
  });

  /** Only connects, because a request sent to a stopping server may never get a response. */
  function isListening(address = ''): Promise<boolean> {
    const socket = createConnection(
      Number(address.slice(address.lastIndexOf(':') + 1)),
      '127.0.0.1',
    );
    return once(socket, 'connect')
      .then(
        () => true,
        () => false,
      )
      .finally(() => socket.destroy());
  }
});
