import { copyFile, mkdtemp, readdir, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { DataDirectory } from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import type { WireNetwork } from '../../../proto/link/wire.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { healthCheck } from '../../../proto/rpc/grpc/health.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';
import { singleNodeConfig, startSingleNode } from './single-node.ts';

describe('first start of a node', () => {
  let folder: string;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'highwater-first-start-'));
  });
  afterEach(() => rm(folder, { recursive: true }));

  it('creates directories that other users cannot access', async () => {
    await (await startSingleNode(join(folder, 'data'))).kill();
    const open: string[] = [];
    for (const name of await readdir(folder, { recursive: true })) {
      const found = await stat(join(folder, name));
      if (found.isDirectory() && (found.mode & 0o077) !== 0) open.push(name);
    }
    expect(open).toEqual([]);
  });

  it('with peer port 0, starts even if the port used for bootstrap has been taken', async () => {
    const settings = singleNodeConfig(join(folder, 'data'));
    const runtime = createNodeRuntime(settings);
    const neighbor = runtime.createHttpServer();
    let former: number | undefined;
    const network: WireNetwork = {
      dial: (to, handlers) => runtime.network.dial(to, handlers),
      async listen(host, port, accept) {
        // If this fails, another process has already taken the port.
        if (former !== undefined) await neighbor.listen(host, former).catch(() => undefined);
        const listener = await runtime.network.listen(host, port, accept);
        former = listener.port;
        return listener;
      },
    };
    const node = await startNode(settings, { ...runtime, network }, new AbortController().signal);
    expect(node.addresses.peer).toBe(`127.0.0.1:${former}`);
    await node.kill();
    await neighbor.close();
  });
});

describe('a bootstrapping node', () => {
  it('is live but not ready while waiting for the other voters', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-starting-'));
    const [http, absent] = await freePorts(2);
    const config = singleNodeConfig(data, {
      quorum: `1@127.0.0.1:1,2@127.0.0.1:${absent}`,
      'http-listen': `127.0.0.1:${http}`,
    });
    const get = (path: string): Promise<string> =>
      fetch(`http://127.0.0.1:${http}${path}`).then(
        async (response) => `${response.status} ${await response.text()}`,
        () => 'no response',
      );
    const stop = new AbortController();
    const runtime = createNodeRuntime(config);
    const started = startNode(config, runtime, stop.signal).catch((error: unknown) => error);
    await expect.poll(() => get('/healthz')).toBe('200 ok\n');
    expect(await get('/readyz')).toBe('503 waiting to join a cluster\n');
    for (const path of ['/', '/metrics', '/api/live'])
      expect(await get(path)).toBe('503 the node is starting: waiting to join a cluster\n');
    stop.abort();
    expect(await started).toMatchObject({ code: 'CANCELLED' });
    expect(await get('/healthz')).toBe('no response');
    await rm(data, { recursive: true });
  });
});

describe('start-up logging', () => {
  it('logs recovery after a crash, but not on first start or after a clean shutdown', async () => {
    const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[1]] }), 30_000);
    cluster.node(1)?.restart();
    await time.advance(5_000);
    await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
    expect(world.reached.get('logs-recovering')).toBeUndefined();
    cluster.node(1)?.kill();
    cluster.node(1)?.start();
    await time.advance(2_000);
    expect(world.reached.get('logs-recovering')).toBe(1);
  });

  it('logs a stop request that arrives during start-up', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-start-log-'));
    onTestFinished(() => rm(data, { recursive: true }));
    const settings = singleNodeConfig(data, {
      quorum: '1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3',
    });
    const lines: LogLine[] = [];
    const events = (): string[] => lines.map(({ event }) => event);
    const stop = new AbortController();
    const runtime = { ...createNodeRuntime(settings), logger: recordingLogger(lines) };
    const started = startNode(settings, runtime, stop.signal);
    await expect.poll(events).toContain('cluster-awaited');
    stop.abort();
    await expect(started).rejects.toMatchObject({ code: 'CANCELLED' });
    expect(events()).toContain('node-stop-requested');
  });
});

describe('restarting a node', () => {
  let data: string;
  beforeEach(async () => {
    data = await mkdtemp(join(tmpdir(), 'highwater-again-'));
  });
  afterEach(() => rm(data, { recursive: true }));

  async function startAndStop(): Promise<void> {
    const node = await startSingleNode(data);
    await expect.poll(() => node.broker?.readiness()).toEqual([]);
    await node.stop();
  }

  it('becomes ready again when its listeners use port 0', async () => {
    await startAndStop();
    await startAndStop();
  });

  it('keeps the clean shutdown marker when a wrong node ID or a busy port fails the start', {
    tags: 'slow',
  }, async () => {
    await startAndStop();
    const other = createServer();
    await new Promise<void>((done) => other.listen(0, '127.0.0.1', done));
    const taken = `127.0.0.1:${(other.address() as AddressInfo).port}`;
    const mistakes = [
      { 'node-id': '2' },
      { 'http-listen': taken },
      { listen: taken },
      { 'peer-listen': taken },
    ];
    for (const mistake of mistakes) {
      await expect(startSingleNode(data, mistake)).rejects.toThrow();
      const directory = await DataDirectory.open(nodeFileSystem(), data);
      expect(directory.cleanShutdown, JSON.stringify(mistake)).toBeDefined();
      await directory.release();
    }
    await new Promise((done) => other.close(done));
  });

  it('keeps the clean shutdown marker when the meta store cannot be opened', async () => {
    await startAndStop();
    const [store, backup] = [join(data, 'meta'), join(data, 'meta-aside')];
    await rename(store, backup);
    await writeFile(store, 'no store');
    await expect(startSingleNode(data)).rejects.toThrow();
    await rm(store);
    await rename(backup, store);
    const directory = await DataDirectory.open(nodeFileSystem(), data);
    expect(directory.cleanShutdown).toBeDefined();
    await directory.release();
  });

  it('keeps the clean shutdown marker when the logs directory is unreachable', async () => {
    await startAndStop();
    const [logs, backup] = [join(data, 'logs'), join(data, 'logs-aside')];
    await rename(logs, backup);
    // Simulates a link to a disk that is not mounted.
    await symlink(join(data, 'nowhere'), logs);
    await expect(startSingleNode(data)).rejects.toThrow();
    await rm(logs);
    await rename(backup, logs);
    const directory = await DataDirectory.open(nodeFileSystem(), data);
    expect(directory.cleanShutdown).toBeDefined();
    await directory.release();
  });

  it('refuses a meta store from before the last shutdown', { tags: 'slow' }, async () => {
    const [file, copy] = [join(data, 'meta/data.mdb'), join(data, 'older')];
    await startAndStop();
    await copyFile(file, copy);
    await startAndStop();
    await rename(copy, file);
    for (const _ of ['first', 'again'])
      await expect(startSingleNode(data)).rejects.toThrow(`${file} is missing, or older than`);
  });

  it('fails every start of a controller whose meta store was deleted', {
    tags: 'slow',
  }, async () => {
    await startAndStop();
    await rm(join(data, 'meta'), { recursive: true });
    for (const _ of ['first', 'again'])
      await expect(startSingleNode(data)).rejects.toThrow(/has lost this controller's Raft state/);
  });
});

describe('stopping a node', () => {
  it('reports not ready as soon as shutdown begins', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-stopping-'));
    const node = await startSingleNode(data);
    await expect.poll(() => node.broker?.readiness()).toEqual([]);
    const stopped = node.stop();
    expect(node.broker?.readiness()).toEqual(['stopping: transferring partition leadership']);
    await stopped;
    await rm(data, { recursive: true });
  });
});

const readyz = async (node: RunningNode): Promise<string> =>
  (await fetch(`http://${node.addresses.http}/readyz`)).text();

/** Bootstraps a single-node cluster. `restart` starts its node again with other settings. */
async function clusterOfOne(id: number) {
  const data = await mkdtemp(join(tmpdir(), 'highwater-other-'));
  const own = { 'node-id': `${id}`, quorum: `${id}@127.0.0.1:1` };
  let node = await startSingleNode(data, own);
  onTestFinished(async () => {
    await node.kill();
    await rm(data, { recursive: true });
  });
  await expect.poll(() => readyz(node)).toBe('ready\n');
  const restart = async (settings: Record<string, string>): Promise<RunningNode> => {
    await node.stop();
    node = await startSingleNode(data, { ...own, ...settings });
    return node;
  };
  return { node, voter: `${id}@${node.addresses.peer}`, restart };
}

describe('a node whose directory belongs to another cluster', () => {
  it('reports not ready, and leaves the configured voters unaffected', {
    tags: 'slow',
  }, async () => {
    const [one, two, three] = await Promise.all([
      clusterOfOne(1),
      clusterOfOne(2),
      clusterOfOne(3),
    ]);
    const quorum = `1@127.0.0.1:1,${two.voter},${three.voter}`;
    const reason =
      /^the data directory belongs to a different cluster.*node 2 is in .*node 3 is in /;
    const both = await one.restart({ quorum });
    await expect.poll(() => both.broker?.readiness()).toEqual([]);
    await expect.poll(() => readyz(both)).toMatch(reason);
    const probe = new GrpcConnector({ clock: nodeClock }).connect(both.addresses.grpc, 'probe');
    const health = await probe.unary(healthCheck, { service: '' }, { timeoutMs: 10_000 });
    await probe.close();
    expect(health).toEqual({ status: 2 });
    const controller = await one.restart({ quorum, roles: 'controller' });
    await expect.poll(() => readyz(controller)).toMatch(reason);
    expect([await readyz(two.node), await readyz(three.node)]).toEqual(['ready\n', 'ready\n']);
  });
});
