/** Mixes this version with a real level-1 build, whose compiled checkout is in PREVIOUS_BUILD. */
import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { expectLosslessRestarts } from '../golden/rolling-restart.ts';

const executable = 'dist/broker/cli/highwater.cjs';
const { PREVIOUS_BUILD: previous = '' } = process.env;

beforeEach((context) =>
  context.skip(previous === '', 'set PREVIOUS_BUILD to a compiled checkout of a level-1 version'),
);

it('upgrades one node at a time, and can roll back until the level is finalized', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'highwater-versions-'));
  // Nodes start through this link, so it selects the version of the next start.
  const program = join(directory, 'highwater.cjs');
  const select = async (version: 'previous' | 'current'): Promise<void> => {
    await rm(program, { force: true });
    await symlink(
      version === 'previous' ? resolve(previous, executable) : packagePath(executable),
      program,
    );
  };
  await select('previous');
  const cluster = await ProcessCluster.start({ nodes: 3, directory, program });
  onTestFinished(() => cluster.stop());
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 3 });

  const versions = [
    'current',
    'current',
    'current',
    'previous',
    'previous',
    'previous',
    'current',
    'current',
    'current',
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
      await expect(client.admin.finalizeFeatures(2)).rejects.toThrow('only up to level 1');
    await select(versions[step] ?? 'current');
  });
  await expect.poll(async () => (await client.admin.finalizeFeatures()).level).toBe(2);

  await select('previous');
  const outdated = cluster.node(3);
  await outdated.kill('SIGTERM');
  outdated.start();
  await expect(outdated.ready()).rejects.toThrow('level 2');
});

it.for([1, 3])(
  'forms a cluster at level 1 if voter %i runs the previous version',
  async (outdated) => {
    const directory = await mkdtemp(join(tmpdir(), 'highwater-versions-'));
    const program = join(directory, 'launcher.cjs');
    const programs = [1, 2, 3].map((node) =>
      node === outdated ? resolve(previous, executable) : packagePath(executable),
    );
    await writeFile(
      program,
      `require(${JSON.stringify(programs)}[process.argv[process.argv.indexOf('--node-id') + 1] - 1]);`,
    );
    const cluster = await ProcessCluster.start({ nodes: 3, directory, program });
    onTestFinished(() => cluster.stop());
    for (const broker of cluster.brokers) {
      await using client = await connect({ brokers: [broker] });
      expect(await client.admin.describeCluster()).toMatchObject({ featureLevel: 1 });
    }
  },
);
