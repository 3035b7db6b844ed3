import { describe, expect, it } from 'vitest';
import type { Client } from '../../../client/index.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { connectClient, createCluster } from './setup.ts';

describe('wall clocks set a month ahead', { tags: 'slow' }, () => {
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

describe('one wall clock that is wrong for a while', { tags: 'slow' }, () => {
  const monthMs = 30 * 86_400_000;
  type World = ReturnType<typeof createCluster>['world'];

  /** Broker 4 leads every partition, including those of the internal topics. */
  async function withWrongClock<Result>(
    use: (
      client: Client,
      jump: (ms: number) => void,
      world: World,
      node: SimNode,
    ) => Promise<Result>,
  ): Promise<Result> {
    const roles = ['controller', 'controller', 'controller', 'broker'] as const;
    const settings = { 'retention-check-ms': '500', 'offsets-retention-ms': '100000' };
    const { world, cluster } = createCluster(roles, { settings });
    for (const node of cluster.nodes) node.start();
    const client = await world.time.complete(connectClient(cluster), 30_000);
    const node = cluster.node(4) as SimNode;
    const run = async () => {
      await world.sleep(2_000);
      await client.admin.createTopic({ name: 't', assignment: [[4]] });
      await client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
      return use(client, (ms) => node.jumpWall(ms), world, node);
    };
    return world.time.complete(run(), 120_000);
  }

  it('does not expire the offsets that were committed while it was behind', async () => {
    const groups = await withWrongClock(async (client, jump, world) => {
      jump(-monthMs);
      const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
      for await (const record of consumer) {
        await consumer.commit(record);
        break;
      }
      await consumer.close();
      jump(monthMs);
      await world.sleep(30_000);
      return client.groups.list();
    });
    expect(groups).toHaveLength(1);
  });

  it('does not postpone a retry that was stored while it was ahead', async () => {
    const stats = await withWrongClock(async (client, jump, world, node) => {
      const retry = { initialDelayMs: 10_000, maxDelayMs: 10_000 };
      await client.admin.createQueue({ name: 'q', topics: ['t'], from: 'earliest', retry });
      jump(monthMs);
      const worker = client.queue('q');
      const failing = worker.run(() => Promise.reject(new Error('failed on purpose')));
      await world.sleep(5_000);
      await worker.close();
      await failing;
      const during = await client.admin.describeQueue('q');
      // The next process has the right time, and reads the due time from the log.
      node.kill();
      node.start();
      await world.sleep(15_000);
      return [during, await client.admin.describeQueue('q')];
    });
    expect(stats).toMatchObject([{ delayed: 1 }, { delayed: 0, ready: 1 }]);
  });
});
