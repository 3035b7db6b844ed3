import { once } from 'node:events';
import { mkdtemp, readdir, readFile, readlink, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { startCluster } from '../../../tools/testing/index.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { failDisk } from './failing-disk.ts';

describe('a cluster on real disks', () => {
  let data: string;

  beforeAll(async () => {
    data = await mkdtemp(join(tmpdir(), 'highwater-start-'));
  });

  afterAll(() => rm(data, { recursive: true, force: true }));

  it('cleans up when a port is in use, and starts once it is free', { tags: 'slow' }, async () => {
    await (await startDevCluster({ nodes: 2, data })).close();
    const { ports } = JSON.parse(await readFile(join(data, 'cluster.json'), 'utf8')) as {
      readonly ports: readonly number[];
    };
    const taken = createServer((socket) => socket.destroy());
    await new Promise<void>((done) => taken.listen(ports[1], '127.0.0.1', done));
    await expect(startDevCluster({ data })).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    await new Promise((done) => taken.close(done));
    await using cluster = await startDevCluster({ data });
    expect(cluster.brokers).toHaveLength(2);
  });

  it('does not leak a node that is restarting during close()', { tags: 'slow' }, async () => {
    const cluster = await startDevCluster({ nodes: 1, data: join(data, 'one') });
    const restarted = cluster.restart(1).catch((error: unknown) => error);
    await cluster.close();
    await restarted;
    await (await startDevCluster({ data: join(data, 'one') })).close();
  });

  it('close() waits for a concurrent close() or kill() to finish', { tags: 'slow' }, async () => {
    const options = { nodes: 1, data: join(data, 'twice') };
    const closed = await startDevCluster(options);
    const first = closed.close();
    await closed.close();
    const killed = await startDevCluster(options);
    const kill = killed.kill(1);
    await killed.close();
    await (await startDevCluster(options)).close();
    await Promise.all([first, kill]);
  });

  it('applies concurrent kill() and restart() calls in order', { tags: 'slow' }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const restarted = cluster.restart(1);
    await cluster.kill(1);
    await restarted;
    expect(() => cluster.pause(1)).toThrow(/is not running/);
    await Promise.all([cluster.restart(1), cluster.restart(1)]);
    await cluster.ready();
    cluster.pause(1);
  });

  it.each([0, -1, 1.5])('rejects a node count of %s', async (nodes) => {
    await expect(startCluster({ nodes })).rejects.toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('rejects an unknown option', async () => {
    const options = { node: 1 } as never;
    await expect(startCluster(options)).rejects.toThrow(
      /unknown option "node": expected one of nodes, /,
    );
  });

  it.runIf(process.platform === 'linux')('closes all files of a killed node', async () => {
    const directory = await mkdtemp(join(data, 'killed-'));
    await using cluster = await startDevCluster({ nodes: 1, data: directory });
    await using hw = await connect({ brokers: cluster.brokers });
    await hw.admin.createTopic({ name: 'orders' });
    await hw.producer().send({ topic: 'orders', value: 'v' });
    await cluster.kill(1);
    const open = await Promise.all(
      (await readdir('/proc/self/fd')).map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => '')),
    );
    expect(open.filter((path) => path.startsWith(directory))).toEqual([]);
  });
});

describe('a fatal error in a Cluster node', () => {
  it('emits a process warning, and ready() rejects until the node is killed', async () => {
    const { root: data, dispose } = await scratch();
    onTestFinished(dispose);
    await using cluster = await startDevCluster({ nodes: 1, data });
    await using client = await connect({ brokers: cluster.brokers });
    const warned = once(process, 'warning');
    await failDisk(client, data);
    const reason = /node 1 stopped after a fatal error: .*ENOTDIR/;
    expect(String(await warned)).toMatch(reason);
    expect(cluster.isRunning(1)).toBe(false);
    await expect(cluster.ready()).rejects.toThrow(reason);
    await cluster.kill(1);
    await expect(cluster.ready()).resolves.toBeUndefined();
  });
});
