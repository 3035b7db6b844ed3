/** The current code must read the files and traffic captured at every feature level. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { readReplica } from '../../../tools/testing/cluster-view.ts';
import { capturedLevels, loadCapture, type PackedFiles, unpackFiles } from './archive.ts';
import {
  createNode,
  manyPartitions,
  type NodeExpectation,
  topic,
  wideTopic,
} from './capture-node.ts';
import { expectCoordinatorState } from './coordinator-state.ts';
import { expectQueueState } from './queue-state.ts';
import { readCall } from './read-grpc.ts';
import { readConversation } from './read-wire.ts';
import { finalizeIfRetired } from './retired-level.ts';
import { expectStoppedRows, expectStoppedState } from './stopped-node.ts';

describe.each(capturedLevels)('golden data of feature level %i', (level) => {
  it('starts a node from the data directory with all acknowledged data intact', async () => {
    const { files, expected } = await loadCapture(level, 'node');
    await withRecoveredNode(files, async (client) => {
      await expectKept(client, expected);
      await expectCoordinatorState(client);
    });
  });

  it('resumes a queue with every job in its stored state', { tags: 'slow' }, async () =>
    withRecoveredNode((await loadCapture(level, 'queue-node')).files, expectQueueState),
  );

  it('starts a node that was shut down after an abort, a compaction and a snapshot', {
    tags: 'slow',
  }, async () => {
    const { files } = await loadCapture(level, 'stopped-node');
    expect(Object.keys(files)).toContain('clean-stop');
    await withRecoveredNode(files, expectStoppedState, (directory) =>
      expectStoppedRows(directory, level),
    );
  });

  it('decodes every inter-node link frame and message', async () => {
    const kinds = (await loadCapture(level, 'wire')).flatMap(({ there, back }) =>
      readConversation(Buffer.from(there, 'base64'), Buffer.from(back, 'base64')),
    );
    expect([...new Set(kinds)]).toEqual(expect.arrayContaining(requiredKinds));
  });

  it('decodes every gRPC message and re-encodes it byte for byte', async () => {
    const calls = (await loadCapture(level, 'grpc')).map(readCall);
    const methods = new Set(calls.map(({ path }) => path));
    expect(methods.size).toBe(methodCounts[level]);
    for (const { path, responses } of calls) if (responses > 0) methods.delete(path);
    // This call has no response: it fails because node 4 is not a controller.
    expect([...methods]).toEqual(['/highwater.v1.AdminService/ChangeVoter']);
    const codes = new Set(calls.map(({ code }) => code));
    expect(codes).toContain('INVALID_TOPIC');
    expect(codes).toContain('UNKNOWN_TOPIC');
  });
});

/** The message kinds that every capture must contain. */
const requiredKinds = [
  'control call',
  'control reply',
  'metadata',
  'raft append-accepted',
  'raft append-request',
  'raft pre-vote-request',
  'raft timeout-now',
  'raft vote-request',
  'replication from follower',
  'replication from leader',
];

/** The number of public gRPC methods at each level. */
const methodCounts: Readonly<Record<number, number>> = { 1: 59, 2: 59, 3: 59 };

async function withRecoveredNode(
  files: PackedFiles,
  check: (client: Client) => Promise<void>,
  checkFiles?: (directory: string) => Promise<void>,
): Promise<void> {
  const scratch = await mkdtemp(join(tmpdir(), 'highwater-golden-'));
  const directory = join(scratch, 'node');
  await unpackFiles(files, directory);
  const node = await createNode(directory);
  try {
    await checkFiles?.(directory);
    await finalizeIfRetired(lmdbKeyValueOpener({ clock: nodeClock }), directory);
    node.start();
    await node.ready();
    const client = await connect({ brokers: [node.grpc] });
    try {
      await check(client);
    } finally {
      await client.close();
    }
    expect(await node.kill('SIGTERM')).toBe(0);
  } finally {
    await node.kill('SIGKILL');
    await rm(scratch, { recursive: true, force: true });
  }
}

async function expectKept(client: Client, expected: NodeExpectation): Promise<void> {
  const cluster = await client.admin.describeCluster();
  expect(cluster).toMatchObject({
    clusterId: expected.clusterId,
    voters: [{ nodeId: 1, storageId: expected.storageId }],
  });
  expect(cluster.featureLevel).toBeGreaterThanOrEqual(expected.featureLevel);
  const found = await readReplica(client, { topic, partition: 0 });
  expect(
    found.map(({ offset, value }) => ({ offset: Number(offset), value: value.toString() })),
  ).toEqual(expected.records);
  for (let partition = 0; partition < manyPartitions; partition++) {
    const [record] = await readReplica(client, { topic: wideTopic, partition });
    expect(record?.value.toString()).toBe(`many ${partition}`);
  }
  const described = await client.admin.describeTopic(topic);
  for (const [name, value] of Object.entries(expected.topics[topic] ?? {}))
    expect(described.settings).toContainEqual(expect.objectContaining({ name, value }));
  expect(described.partitions).toHaveLength(2);
  await expect(client.admin.describeTopic('deleted')).rejects.toMatchObject({
    code: 'UNKNOWN_TOPIC',
  });
  expect(await readCommittedOffset(client)).toBe(expected.committed);
  const receipt = await client.producer().send({ topic, partition: 0, value: 'next' });
  expect(Number(receipt.offset)).toBe(expected.end);
}

/** The offset at which the consumer group resumes. */
async function readCommittedOffset(client: Client): Promise<number> {
  const consumer = client.consumer({ group: 'golden-group', topics: [topic] });
  try {
    for await (const { partition, offset } of consumer) if (partition === 0) return Number(offset);
  } finally {
    await consumer.close();
  }
  return -1;
}
