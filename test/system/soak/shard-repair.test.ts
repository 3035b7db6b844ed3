/** Follows "Repair a shard" in docs/operations/many-cores.md on real processes. */
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect } from '../../../client/index.ts';
import { clusterReplaceCommand } from '../../../tools/cli/commands/cluster-replace.ts';
import { ShardedCluster } from '../../../tools/testing/sharded-cluster.ts';
import { runText } from '../../client/support/run-command.ts';

const patiently = { timeout: 60_000 };

test('the other shard of a machine serves while the first one is corrupt, until it is replaced', async () => {
  await using cluster = await ShardedCluster.start({ machines: 3, shards: 2 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({
    name: 't',
    assignment: [
      [3, 1, 2],
      [3001, 1, 2],
    ],
  });
  await client.admin.createTopic({ name: 'alone', assignment: [[3001]] });
  const producer = client.producer();
  await producer.send({ topic: 't', partition: 0, value: 'v' });
  const machine = cluster.supervisor(3);
  await machine.kill('SIGTERM');
  await writeFile(join(machine.data, 'meta/data.mdb'), Buffer.alloc(65_536, 'garbage'));
  machine.start();

  await expect.poll(() => readFile(machine.logPath, 'utf8'), patiently).toContain('shard-failed');
  await producer.send({ topic: 'alone', value: 'first' });
  expect((await client.admin.health()).problems.join()).toContain('Broker 3 is fenced');

  await machine.kill('SIGTERM');
  const aside = `${machine.data}-damaged`;
  await mkdir(aside);
  for (const name of await readdir(machine.data))
    if (name !== 'shards') await rename(join(machine.data, name), join(aside, name));
  machine.start();
  expect(await runText(cluster.brokers, clusterReplaceCommand, '3')).toMatchObject({ code: 0 });
  await machine.ready();
  await expect.poll(() => client.admin.health(), patiently).toMatchObject({ problems: [] });
  expect(await producer.send({ topic: 'alone', value: 'second' })).toMatchObject({ offset: 1n });
});
