/** Raft snapshots of the metadata log, with real stores and peer links. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { connect } from '../../../client/index.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { singleNodeConfig } from '../../broker/main/single-node.ts';

const snapshots = { everyBytes: 20_000, trailingBytes: 0, chunkBytes: 16_000 };
/** More than fit in a single snapshot record. */
const partitions = 2_500;
const pollOptions = { timeout: 60_000 };

it('a lagging controller catches up from a snapshot, and all controllers restart from their snapshots', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-snapshot-'));
  const ports = await freePorts(3);
  const quorum = ports.map((port, at) => `${at + 1}@127.0.0.1:${port}`).join(',');
  const start = (id: number): Promise<RunningNode> => {
    const settings = singleNodeConfig(join(folder, `${id}`), {
      ...{ 'node-id': `${id}`, quorum, 'peer-listen': `127.0.0.1:${ports[id - 1]}` },
      roles: id === 1 ? 'broker,controller' : 'controller',
    });
    const runtime = { ...createNodeRuntime(settings), snapshots };
    return startNode(settings, runtime, new AbortController().signal);
  };
  let nodes = await Promise.all([1, 2, 3].map(start));
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    await rm(folder, { recursive: true });
  });
  const connectClient = () =>
    connect({ brokers: [nodes[0]?.addresses.grpc ?? ''], connectTimeoutMs: 60_000 });
  const partitionCounts = () =>
    nodes.map(
      ({ controller }) => controller && topicNamed(controller.image, 'wide')?.partitions.size,
    );
  await expect.poll(() => nodes[2]?.controller?.readiness(), pollOptions).toEqual([]);
  await nodes.pop()?.stop();

  const before = await connectClient();
  await before.admin.createTopic({ name: 'wide', partitions, replicationFactor: 1 });
  await before.producer().send({ topic: 'wide', partition: partitions - 1, value: 'first' });
  await before.close();
  const logStarts = () =>
    nodes.map(({ controller }) => controller?.quorum.state.log.base.index ?? 0);
  await expect.poll(() => Math.min(...logStarts()), pollOptions).toBeGreaterThan(0);
  nodes.push(await start(3));
  await expect.poll(partitionCounts, pollOptions).toEqual([partitions, partitions, partitions]);

  await Promise.all(nodes.map((node) => node.kill()));
  nodes = await Promise.all([1, 2, 3].map(start));
  const after = await connectClient();
  const sent = await after
    .producer()
    .send({ topic: 'wide', partition: partitions - 1, value: 'second' });
  await after.close();
  expect([sent.offset, partitionCounts()]).toEqual([1n, [partitions, partitions, partitions]]);
});
