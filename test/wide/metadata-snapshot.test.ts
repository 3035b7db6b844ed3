/** Controllers that have put a snapshot in the place of their log, as all do in time: on real stores and links. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createNodeMachine } from '../../broker/main/machine.ts';
import { type RunningNode, startNode } from '../../broker/main/node.ts';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { connect } from '../../client/index.ts';
import { topicNamed } from '../../proto/metadata/image.ts';
import { singleNodeConfig } from '../broker/main/single-node.ts';

const snapshots = { everyBytes: 20_000, trailingBytes: 0, chunkBytes: 16_000 };
/** More than one record of a snapshot holds. */
const partitions = 2_500;
const soon = { timeout: 60_000 };

it('one that was away is sent the snapshot, and all start from theirs', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-snapshot-'));
  const ports = await freePorts(3);
  const quorum = ports.map((port, at) => `${at + 1}@127.0.0.1:${port}`).join(',');
  const start = (id: number): Promise<RunningNode> => {
    const settings = singleNodeConfig(join(folder, `${id}`), {
      ...{ 'node-id': `${id}`, quorum, 'peer-listen': `127.0.0.1:${ports[id - 1]}` },
      roles: id === 1 ? 'broker,controller' : 'controller',
    });
    const machine = { ...createNodeMachine(settings), snapshots };
    return startNode(settings, machine, new AbortController().signal);
  };
  let nodes = await Promise.all([1, 2, 3].map(start));
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.kill()));
    await rm(folder, { recursive: true });
  });
  const clientOf = () =>
    connect({ brokers: [nodes[0]?.addresses.grpc ?? ''], connectTimeoutMs: 60_000 });
  const known = () =>
    nodes.map(
      ({ controller }) => controller && topicNamed(controller.image, 'wide')?.partitions.size,
    );
  await expect.poll(() => nodes[2]?.controller?.readiness(), soon).toEqual([]);
  await nodes.pop()?.stop();

  const before = await clientOf();
  await before.admin.createTopic({ name: 'wide', partitions, replicationFactor: 1 });
  await before.producer().send({ topic: 'wide', partition: partitions - 1, value: 'first' });
  await before.close();
  const starts = () => nodes.map(({ controller }) => controller?.quorum.state.log.base.index ?? 0);
  await expect.poll(() => Math.min(...starts()), soon).toBeGreaterThan(0);
  nodes.push(await start(3));
  await expect.poll(known, soon).toEqual([partitions, partitions, partitions]);

  await Promise.all(nodes.map((node) => node.kill()));
  nodes = await Promise.all([1, 2, 3].map(start));
  const after = await clientOf();
  const sent = await after
    .producer()
    .send({ topic: 'wide', partition: partitions - 1, value: 'second' });
  await after.close();
  expect([sent.offset, known()]).toEqual([1n, [partitions, partitions, partitions]]);
});
