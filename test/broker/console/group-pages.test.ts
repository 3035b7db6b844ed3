import { describe, expect, it } from 'vitest';
import { createGroupsReader, readGroups } from '../../../broker/console/group-pages.ts';
import { startCluster } from '../../../broker/testing/cluster.ts';
import { connect } from '../../../client/index.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';

describe('console group pages', () => {
  it('reports the total number of groups when it returns only the first 50', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const names = Array.from({ length: 51 }, (_, at) => `group-${at + 10}`);
    for (const group of names)
      await client.groups.reset(group, { topic: 'orders', to: 'earliest' });
    // A busy machine can miss the page's short deadline.
    await expect
      .poll(async () => {
        const { count, groups } = await readGroups(client, nodeClock, new AbortController().signal);
        return [count, groups.length];
      })
      .toEqual([51, 50]);
  });

  it('omits a group that is deleted between list and describe', async () => {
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

  it('shares one read among concurrent requests, even if the first one aborts', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    await client.groups.reset('first', { topic: 'orders', to: 'earliest' });
    const readJson = createGroupsReader(nodeClock);
    const requests = Array.from({ length: 20 }, () => new AbortController());
    const responses = requests.map(({ signal }) => readJson(client, signal));
    requests[0]?.abort();
    expect(new Set(await Promise.all(responses)).size).toBe(1);
    await client.groups.reset('later', { topic: 'orders', to: 'earliest' });
    const next = await readJson(client, new AbortController().signal);
    expect(JSON.parse(String(next))).toMatchObject({ count: 2 });
  });

  it('returns fewer groups when they have many partitions', { tags: 'slow' }, async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 400 });
    const names = Array.from({ length: 30 }, (_, at) => `group-${at + 10}`);
    const reset = { topic: 'orders', to: 'earliest' } as const;
    await Promise.all(names.map((group) => client.groups.reset(group, reset)));
    const { count, groups } = await readGroups(client, nodeClock, new AbortController().signal);
    expect([count, groups.length]).toEqual([30, 25]);
  });
});
