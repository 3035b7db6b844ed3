import { describe, expect, it } from 'vitest';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

describe('wall clocks set a month ahead', () => {
  const monthMs = 30 * 86_400_000;
  const roles = ['broker,controller', 'broker,controller', 'broker,controller', 'broker'] as const;

  /**
   * Advances the given nodes' clocks for a while, lets each replica lead, and counts what has not
   * expired.
   */
  async function leftAfter(wrong: readonly number[]) {
    const settings = { 'retention-check-ms': '500', 'offsets-retention-ms': '100000' };
    const { world, cluster } = createCluster(roles, { settings });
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
        await client.admin.electLeader({ topic: 't', partition: 0 }, { leader });
        await world.sleep(1_000);
      }
      let records = 0;
      for await (const _ of client.reader({ topic: 't', from: 'earliest', follow: false }))
        records++;
      return { records, groups: (await client.groups.list()).length };
    };
    return { ...(await time.complete(run(), 120_000)), world };
  }

  it.each([1, 2, 3, 4])(
    'expire no data and cause a log message when only node %i is ahead',
    async (node) => {
      const { records, groups, world } = await leftAfter([node]);
      expect({ records, groups }).toEqual({ records: 1, groups: 1 });
      expect([...world.reached.keys()]).toEqual(
        expect.arrayContaining(['clocks-differ', 'clocks-agree']),
      );
    },
  );

  it('expire records and offsets when all nodes agree', async () => {
    expect(await leftAfter([1, 2, 3, 4])).toMatchObject({ records: 0, groups: 0 });
  });
});
