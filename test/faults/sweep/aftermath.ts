/** Checks that what the sweep stored survives compaction, a restart, a backup and a restore. */
import assert from 'node:assert/strict';
import type { Client } from '../../../client/index.ts';
import { isReservedTopicName } from '../../../proto/metadata/topic-name.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import type { ProcessCluster } from '../../support/process-cluster.ts';
import { password } from './caller.ts';
import { eventually, metric, signIn } from './cluster.ts';
import { longName } from './states.ts';

const uploadedTopics = ['bystander', longName('tiered'), longName('compacted')];

/** What a restart and a restore must both preserve. */
export async function takeInventory(client: Client) {
  const { admin, groups } = client;
  const offsets = new Map<string, unknown>();
  for (const { group } of await groups.list())
    if (group.startsWith('bystander'))
      offsets.set(
        group,
        (await groups.describe(group)).partitions.map(({ committedOffset }) => committedOffset),
      );
  const records = new Map<string, number>();
  for (const topic of uploadedTopics) records.set(topic, await countRecords(client, topic));
  // A backup leaves out internal topics, and those that are themselves being restored.
  const topics = (await admin.listTopics()).filter(
    ({ name, config }) =>
      !isReservedTopicName(name) && topicState(config['guard.lock']).kind !== 'restoring',
  );
  return {
    topics: topics.map(({ name }) => name).toSorted(),
    users: await admin.users.list(),
    acls: await admin.acls.list(),
    quotas: await admin.quotas.list(),
    offsets,
    records,
  };
}

export type Inventory = Awaited<ReturnType<typeof takeInventory>>;

/** Reads a whole topic. If it is compacted, counts its keys. */
async function countRecords(client: Client, topic: string): Promise<number> {
  const keys = new Set<string | undefined>();
  let count = 0;
  for await (const record of client.reader({ topic, from: 'earliest', to: 'latest' }))
    if (topic === longName('compacted')) keys.add(record.key?.toString());
    else count++;
  return count + keys.size;
}

/** Waits until every node has removed records, and has nothing left to compact. */
export async function compact(cluster: ProcessCluster, client: Client): Promise<void> {
  const dropped = 'highwater_compaction_records_dropped_total';
  const before = await Promise.all(cluster.nodes.map((node) => metric(node, dropped)));
  const producer = client.producer();
  await eventually(async () => {
    await producer.send({ topic: longName('compacted'), key: '0', value: 'last' });
    for (const [index, node] of cluster.nodes.entries())
      assert((await metric(node, dropped)) > (before[index] ?? 0), `node ${node.id} compacts`);
  });
  await expectZero(
    cluster,
    'highwater_compaction_backlog_bytes',
    'highwater_compaction_blocked_logs',
  );
}

async function expectZero({ nodes }: ProcessCluster, ...names: string[]): Promise<void> {
  for (const node of nodes)
    for (const name of names)
      await eventually(async () =>
        assert.equal(await metric(node, name), 0, `${name} on node ${node.id} is not 0`),
      );
}

export async function restart(cluster: ProcessCluster): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  for (const node of cluster.nodes) node.start();
  await Promise.all(cluster.nodes.map((node) => node.ready(120_000)));
}

/** Checks that every coordinator serves its state, and that nothing is missing. */
export async function expectLoaded(cluster: ProcessCluster, expected: Inventory): Promise<void> {
  await using client = await signIn(cluster, 'admin');
  await eventually(async () => {
    const { problems } = await client.admin.health();
    // The sweep begins restores that it never finishes.
    assert.deepEqual(
      problems.filter((problem) => !problem.startsWith('The restore of topic')),
      [],
    );
  });
  await client.transactions.list();
  await client.locks.list();
  assert.deepEqual(await takeInventory(client), expected);
}

export async function restore(target: ProcessCluster, bucket: string): Promise<void> {
  const environment = {
    HIGHWATER_BROKERS: target.brokers.join(),
    HIGHWATER_USER: 'admin',
    HIGHWATER_PASSWORD: password,
  };
  for (const command of ['storage verify', 'cluster restore']) {
    const { code, output } = await runHighwater(`${command} --from ${bucket}`, environment);
    assert.equal(code, 0, `${command} failed: ${output.slice(-2_000)}`);
  }
}
