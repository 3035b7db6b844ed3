/** Mixes this version with a synthetic next one: a copy of the build that supports one more feature level. */

import { cp, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { readReplica, waitForLeader } from '../../broker/testing/cluster-view.ts';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import type { ProcessNode } from '../../broker/testing/process-node.ts';
import { SteadyWriter } from '../../broker/testing/steady-writer.ts';
import { type Client, connect, type TopicPartition } from '../../client/index.ts';
import { updateFeaturesApi } from '../../proto/kafka/messages/admin.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { KafkaTestClient } from '../support/kafka-client.ts';
import { readTree } from '../support/read-tree.ts';

const executable = 'dist/broker/tools/cli/highwater.cjs';
const currentLevel = featureLevels.maxFeatureLevel;
const nextLevel = currentLevel + 1;
const nextBuild = await mkdtemp(join(tmpdir(), 'highwater-next-'));

beforeAll(async () => {
  await cp(packagePath('dist'), join(nextBuild, 'dist'), { recursive: true });
  for (const name of ['package.json', 'node_modules', 'proto'])
    await symlink(packagePath(name), join(nextBuild, name));
  const chunks = join(nextBuild, 'dist/command');
  const declaredMax = /(?<=featureLevels = \{.*maxFeatureLevel: )\d+/;
  for (const [name, code] of await readTree(chunks))
    await writeFile(join(chunks, name), code.toString().replace(declaredMax, String(nextLevel)));
});
afterAll(() => rm(nextBuild, { recursive: true }));

it('upgrades one node at a time, and can roll back until the level is finalized', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'highwater-versions-'));
  // Nodes start through this link, so it selects the version of the next start.
  const program = join(directory, 'highwater.cjs');
  const select = async (version: 'current' | 'next'): Promise<void> => {
    await rm(program, { force: true });
    await symlink(
      version === 'current' ? packagePath(executable) : join(nextBuild, executable),
      program,
    );
  };
  await select('current');
  const cluster = await ProcessCluster.start({ nodes: 3, directory, program });
  onTestFinished(() => cluster.stop());
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 3 });

  const versions = [
    'next',
    'next',
    'next',
    'current',
    'current',
    'current',
    'next',
    'next',
    'next',
  ] as const;
  const nodes = versions.map((_, step) => cluster.node((step % 3) + 1));
  await expectLosslessRestarts(client, { topic: 'orders', partition: 0 }, nodes, async (step) => {
    const consumer = client.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    for await (const record of consumer) {
      expect(record.offset).toBe(BigInt(step));
      await consumer.commit(record);
      break;
    }
    await consumer.close();
    const isMixed = step % 3 > 0;
    if (isMixed)
      await expect(client.admin.finalizeFeatures(nextLevel)).rejects.toThrow(
        `only up to level ${currentLevel}`,
      );
    await select(versions[step] ?? 'next');
  });
  using kafka = await KafkaTestClient.connect(cluster.node(1).grpc);
  const featureUpdates = [{ feature: 'highwater.version', maxVersionLevel: nextLevel }];
  await expect
    .poll(() => kafka.send(updateFeaturesApi, 2, { featureUpdates, validateOnly: true }))
    .toMatchObject({ errorCode: 0 });
  // This would be a downgrade, and fail, if the validation had raised the level.
  await client.admin.finalizeFeatures(currentLevel);
  expect(await client.admin.finalizeFeatures()).toMatchObject({ level: nextLevel });

  await select('current');
  const outdated = cluster.node(3);
  await outdated.kill('SIGTERM');
  outdated.start();
  await expect(outdated.ready()).rejects.toThrow(`level ${nextLevel}`);
});

it.for([1, 3])(
  'forms a cluster at the lower level if voter %i has not been upgraded',
  async (outdated) => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-versions-'));
    const program = join(directory, 'launcher.cjs');
    const programs = [1, 2, 3].map((node) =>
      node === outdated ? packagePath(executable) : join(nextBuild, executable),
    );
    await writeFile(
      program,
      `require(${JSON.stringify(programs)}[process.argv[process.argv.indexOf('--node-id') + 1] - 1]);`,
    );
    const cluster = await ProcessCluster.start({ nodes: 3, directory, program });
    onTestFinished(() => cluster.stop());
    for (const broker of cluster.brokers) {
      await using client = await connect({ brokers: [broker] });
      expect(await client.admin.describeCluster()).toMatchObject({ featureLevel: currentLevel });
    }
  },
);

/** Restarts the nodes one at a time while writing to an empty partition that all of them replicate. */
async function expectLosslessRestarts(
  client: Client,
  partition: TopicPartition,
  nodes: readonly ProcessNode[],
  beforeRestart: (step: number) => Promise<void>,
): Promise<void> {
  const replicas = new Set(nodes).size;
  const writer = new SteadyWriter(client, { ...partition, everyMs: 20 });
  await waitForLeader(client, partition, replicas);
  for (const [step, node] of nodes.entries()) {
    await beforeRestart(step);
    expect(await node.kill('SIGTERM')).toBe(0);
    node.start();
    await node.ready();
    await waitForLeader(client, partition, replicas);
    await writer.waitForAcks(10);
  }
  await writer.stop();
  expect(writer.failed).toBe(0);
  expect(writer.history.check(await readReplica(client, partition))).toMatchObject({
    lost: 0,
    duplicated: 0,
    damaged: 0,
    misplaced: 0,
  });
}
