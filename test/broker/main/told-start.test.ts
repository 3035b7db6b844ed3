import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { runningCluster } from '../../sim/cluster/calm-cluster.ts';
import { singleNodeConfig } from './lone-node.ts';

it('logs recovery after a crash, but not on first start or after a clean shutdown', async () => {
  const { world, cluster, client } = await runningCluster(['broker,controller'], 2_000);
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
  const settings = singleNodeConfig(data, { quorum: '1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3' });
  const lines: LogLine[] = [];
  const events = (): string[] => lines.map(({ event }) => event);
  const stop = new AbortController();
  const machine = { ...createNodeMachine(settings), logger: recordingLogger(lines) };
  const started = startNode(settings, machine, stop.signal);
  await expect.poll(events).toContain('cluster-awaited');
  stop.abort();
  await expect(started).rejects.toMatchObject({ code: 'CANCELLED' });
  expect(events()).toContain('node-stop-requested');
});
