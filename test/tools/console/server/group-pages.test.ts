import { describe, expect, it } from 'vitest';
import { createGroupsReader, readGroups } from '../../../../tools/console/server/group-pages.ts';
import { simulatedNodes } from '../../../client/support/simulated-nodes.ts';

/** Starts a node with the topic `orders` on virtual time, because a page has a short deadline. */
async function setUp(partitions: number) {
  const { client, run, time } = await simulatedNodes(['broker,controller']);
  await run(client.admin.createTopic({ name: 'orders', partitions }));
  const reset = (group: string) => client.groups.reset(group, { topic: 'orders', to: 'earliest' });
  return {
    client,
    run,
    time,
    createGroups: (names: readonly string[]) => run(Promise.all(names.map(reset))),
    readPage: () => run(readGroups(client, time.clock, new AbortController().signal)),
  };
}

describe('console group pages', () => {
  it('reports the total number of groups when it returns only the first 50', async () => {
    const { createGroups, readPage } = await setUp(1);
    const names = Array.from({ length: 51 }, (_, at) => `group-${at + 10}`);
    await createGroups(names);
    const { count, groups } = await readPage();
    expect([count, groups.length]).toEqual([51, 50]);
  });

  it('omits a group that is deleted between list and describe', async () => {
    const { createGroups, readPage, client } = await setUp(1);
    await createGroups(['gone', 'stays']);
    const { groups } = client;
    const list = groups.list.bind(groups);
    groups.list = async (limits) => {
      const found = await list(limits);
      await groups.delete('gone');
      return found;
    };
    const shown = await readPage();
    expect(shown.groups.map(({ group }) => group)).toEqual(['stays']);
  });

  it('shares one read among concurrent requests, even if the first one aborts', async () => {
    const { createGroups, client, run, time } = await setUp(1);
    await createGroups(['first']);
    const readJson = createGroupsReader(time.clock);
    const requests = Array.from({ length: 20 }, () => new AbortController());
    const responses = requests.map(({ signal }) => readJson(client, signal));
    requests[0]?.abort();
    expect(new Set(await run(Promise.all(responses))).size).toBe(1);
    await createGroups(['later']);
    const next = await run(readJson(client, new AbortController().signal));
    expect(JSON.parse(String(next))).toMatchObject({ count: 2 });
  });

  it('returns fewer groups when they have many partitions', { tags: 'slow' }, async () => {
    const { createGroups, readPage } = await setUp(400);
    const names = Array.from({ length: 30 }, (_, at) => `group-${at + 10}`);
    await createGroups(names);
    const { count, groups } = await readPage();
    expect([count, groups.length]).toEqual([30, 25]);
  });
});
