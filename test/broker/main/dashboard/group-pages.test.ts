import { expect, it } from 'vitest';
import {
  createGroupsReader,
  readGroups,
} from '../../../../broker/observability/console/group-pages.ts';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { connect } from '../../../../client/index.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';

it('says how many groups there are, also where it shows fewer', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  const names = Array.from({ length: 51 }, (_, at) => `group-${at + 10}`);
  for (const group of names) await client.groups.reset(group, { topic: 'orders', to: 'earliest' });
  const { count, groups } = await readGroups(client, nodeClock, new AbortController().signal);
  expect([count, groups.length]).toEqual([51, 50]);
});

it('a group that is deleted while it is asked about is no more, and the others are shown', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  for (const group of ['gone', 'stays'])
    await client.groups.reset(group, { topic: 'orders', to: 'earliest' });
  const { groups } = client;
  const list = groups.list.bind(groups);
  groups.list = async (limits) => {
    const found = await list(limits);
    await groups.delete('gone');
    return found;
  };
  const shown = await readGroups(client, nodeClock, new AbortController().signal);
  expect(shown.groups.map(({ group }) => group)).toEqual(['stays']);
});

it('all who ask at once share one reading, which outlives the first of them', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  await client.groups.reset('first', { topic: 'orders', to: 'earliest' });
  const groupsOf = createGroupsReader(nodeClock);
  const askers = Array.from({ length: 20 }, () => new AbortController());
  const answers = askers.map(({ signal }) => groupsOf(client, signal));
  askers[0]?.abort();
  expect(new Set(await Promise.all(answers)).size).toBe(1);
  await client.groups.reset('later', { topic: 'orders', to: 'earliest' });
  const next = await groupsOf(client, new AbortController().signal);
  expect(JSON.parse(String(next))).toMatchObject({ count: 2 });
});

it('shows fewer groups where they have many partitions', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 400 });
  const names = Array.from({ length: 30 }, (_, at) => `group-${at + 10}`);
  const reset = { topic: 'orders', to: 'earliest' } as const;
  await Promise.all(names.map((group) => client.groups.reset(group, reset)));
  const { count, groups } = await readGroups(client, nodeClock, new AbortController().signal);
  expect([count, groups.length]).toEqual([30, 25]);
});
