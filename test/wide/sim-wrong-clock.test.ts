/** Clocks that are set a month ahead, beside a topic that keeps a week and a group that has no members. */
import { expect, it } from 'vitest';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

const monthMs = 30 * 86_400_000;
const roles = ['broker,controller', 'broker,controller', 'broker,controller', 'broker'] as const;

/** What is left after those nodes were ahead for a while, and each replica has led since. */
async function leftAfter(wrong: readonly number[]) {
  const settings = { 'retention-check-ms': '500', 'offsets-retention-ms': '100000' };
  const { world, cluster } = createCluster(roles, undefined, { settings });
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  const client = await time.complete(connectClient(cluster), 30_000);
  const jump = (ms: number) => wrong.map((id) => cluster.nodes[id - 1]?.jumpWall(ms));
  const run = async () => {
    await world.sleep(2_000);
    await client.admin.createTopic({ name: 't', assignment: [[1, 2, 4]] });
    await client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
    const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    for await (const record of consumer) {
      await consumer.commit(record);
      break;
    }
    await consumer.close();
    jump(monthMs);
    await world.sleep(30_000);
    jump(-monthMs);
    for (const leader of [2, 4, 1]) {
      await client.admin.elect({ topic: 't', partition: 0 }, { leader });
      await world.sleep(1_000);
    }
    let records = 0;
    for await (const _ of client.reader({ topic: 't', from: 'earliest', follow: false })) records++;
    return { records, groups: (await client.groups.list()).length };
  };
  return { ...(await time.complete(run(), 120_000)), world };
}

it.each([1, 2, 3, 4])('that of node %i alone lets nothing expire, and is told', async (node) => {
  const { records, groups, world } = await leftAfter([node]);
  expect({ records, groups }).toEqual({ records: 1, groups: 1 });
  expect([...world.reached.keys()]).toEqual(
    expect.arrayContaining(['clocks-differ', 'clocks-agree']),
  );
});

it('those of all nodes are believed', async () => {
  expect(await leftAfter([1, 2, 3, 4])).toMatchObject({ records: 0, groups: 0 });
});
