/** Clusters of many processes must fail no send and lose no record while they change under load. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { clusterHealthCommand } from '../../../tools/cli/commands/cluster-health.ts';
import { clusterRemoveCommand } from '../../../tools/cli/commands/cluster-remove.ts';
import { clusterReplaceCommand } from '../../../tools/cli/commands/cluster-replace.ts';
import { clusterSpreadCommand } from '../../../tools/cli/commands/cluster-spread.ts';
import type { Command } from '../../../tools/lib/command-line/command.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';
import { ShardedCluster } from '../../../tools/testing/sharded-cluster.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { runJson } from '../../client/support/run-command.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';

const topic = 'orders';

/** Creates a topic and writes to each of its partitions until `verify` is called. */
async function startLoad(client: Client, partitions: number) {
  await client.admin.createTopic({ name: topic, partitions, replicationFactor: 3 });
  const writers = Array.from(
    { length: partitions },
    (_, partition) => new SteadyWriter(client, { topic, partition, everyMs: 25 }),
  );
  const progress = () => Promise.all(writers.map((writer) => writer.waitForAcks(40, 60_000)));
  await progress();
  const verify = async (): Promise<void> => {
    await progress();
    await Promise.all(writers.map((writer) => writer.stop()));
    const described = await client.admin.describeTopic(topic);
    for (const [partition, { history, failures }] of writers.entries()) {
      const replicas = described.partitions[partition]?.replicas ?? [];
      expect([...failures]).toEqual([]);
      expect(replicas).toHaveLength(3);
      await expectReplicated(client, { topic, partition }, { history, replicas });
    }
  };
  return { progress, verify };
}

async function succeed(
  { brokers }: { readonly brokers: readonly string[] },
  command: Command,
  ...args: string[]
): Promise<void> {
  const { code, err } = await runJson(brokers, command, ...args);
  expect(code, err).toBe(0);
}

/** Starts a broker that is not a controller. */
async function addBroker({ nodes, directory }: ProcessCluster, id: number): Promise<ProcessNode> {
  const [http] = await freePorts(1);
  const settings = new Map([
    ['node-id', String(id)],
    ['roles', 'broker'],
    ['data', join(directory, `node-${id}`)],
    ['quorum', nodes.map((voter) => `${voter.id}@${voter.peer}`).join()],
    ['listen', '127.0.0.1:0'],
    ['peer-listen', '127.0.0.1:0'],
    ['http-listen', `127.0.0.1:${http}`],
  ]);
  const node = new ProcessNode({ id, settings, logPath: join(directory, `node-${id}.log`) });
  onTestFinished(async () => void (await node.close('SIGKILL')));
  node.start();
  await node.ready();
  return node;
}

describe('scaling under load', { timeout: 300_000 }, () => {
  test('three supervisors with two shards survive the loss of a shard, a supervisor and a machine', async () => {
    await using cluster = await ShardedCluster.start({ machines: 3, shards: 2 });
    await using client = await connect({ brokers: cluster.brokers });
    const load = await startLoad(client, 6);
    const recover = async (id: number): Promise<void> => {
      const supervisor = cluster.supervisor(id);
      await load.progress();
      if (!supervisor.isRunning) supervisor.start();
      await supervisor.ready();
    };

    process.kill(cluster.pidOf(1001), 'SIGKILL');
    await recover(1);

    await cluster.supervisor(2).kill('SIGKILL');
    await recover(2);

    // Paused, the supervisor can neither restart its shards nor have them shut down cleanly.
    const lost = cluster.supervisor(3);
    lost.pause();
    for (const node of [3, 3001]) process.kill(cluster.pidOf(node), 'SIGKILL');
    await lost.kill('SIGKILL');
    await rm(lost.data, { recursive: true });
    await load.progress();
    lost.start();
    await succeed(cluster, clusterReplaceCommand, '3,3001');
    await lost.ready();

    expect(await cluster.supervisor(1).kill('SIGTERM')).toBe(0);
    await recover(1);
    await succeed(cluster, clusterHealthCommand, '--wait');
    await load.verify();
  });

  test('every partition regains three replicas after one broker of four is killed for good', async () => {
    const settings = { 'auto-repair-after-ms': '3000' };
    const cluster = await ProcessCluster.start({ nodes: 3, settings });
    onTestFinished(() => cluster.stop());
    await addBroker(cluster, 4);
    await using client = await connect({ brokers: cluster.brokers });
    const { admin } = client;
    // A lock adds an internal topic.
    await (await client.lock('any')).release();
    const load = await startLoad(client, 12);

    const { voters, partitions } = await admin.describeCluster();
    expect(partitions).toBeGreaterThan(12);
    const lost = voters.find(({ isActive }) => isActive)?.nodeId ?? 1;
    await cluster.node(lost).kill('SIGKILL');
    await expect
      .poll(() => admin.describeCluster(), { timeout: 60_000, interval: 250 })
      .toMatchObject({
        underReplicatedPartitions: 0,
        brokers: [1, 2, 3, 4].map((id) => ({ replicas: id === lost ? 0 : partitions })),
        voters: [{ nodeId: 1 }, { nodeId: 2 }, { nodeId: 3 }],
      });
    await load.verify();
  });

  test('a cluster grows from three brokers to nine and shrinks back', async () => {
    const cluster = await ProcessCluster.start({ nodes: 3 });
    onTestFinished(() => cluster.stop());
    await using client = await connect({ brokers: cluster.brokers });
    const replicaCounts = async () =>
      (await client.admin.describeCluster()).brokers.map(({ replicas }) => replicas);
    const load = await startLoad(client, 9);

    const added = await Promise.all([4, 5, 6, 7, 8, 9].map((id) => addBroker(cluster, id)));
    await succeed(cluster, clusterSpreadCommand);
    await expect.poll(replicaCounts, { timeout: 30_000 }).toEqual(Array(9).fill(3));
    await load.progress();

    for (const node of added) {
      await succeed(cluster, clusterRemoveCommand, String(node.id));
      expect(await node.kill('SIGTERM')).toBe(0);
    }
    await expect.poll(replicaCounts, { timeout: 30_000 }).toEqual([9, 9, 9]);
    await load.verify();
  });
});
