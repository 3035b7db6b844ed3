import { describe, expect, it } from 'vitest';
import { promote } from '../../../tools/mirror/promotion.ts';
import { BackupScene, tiered } from './backups.ts';
import {
  expectNegativeOffsetKept,
  expectRetentionTimeKept,
  KafkaOffsets,
  startWithOrders,
} from './committed-offsets.ts';
import { MirrorScene } from './mirror-scene.ts';
import { createScraper } from './setup.ts';

const slow = { tags: 'slow' } as const;

describe('a negative committed offset', () => {
  it.each([
    [-2, 'commit'],
    [-1, 'commit'],
    [Number.MIN_SAFE_INTEGER, 'commit'],
    [-2, 'commitInTransaction'],
  ] as const)('is returned as %i after a %s, and after a restart', expectNegativeOffsetKept);

  it("is no position to Highwater's client, or in the group's lag", async () => {
    const { world, cluster, client, run, offsets } = await startWithOrders();
    await run(offsets.commit('billing', 2));
    await run(offsets.commit('billing', -2));
    expect((await run(client.groups.describe('billing'))).partitions).toMatchObject([
      { committedOffset: undefined, lagRecords: 3n },
    ]);
    const lag = 'group_lag_records{group="billing",topic="orders",partition="0"}';
    const scrape = createScraper(world);
    expect(await Promise.all(cluster.nodes.map((node) => scrape(node, lag)))).toEqual([3]);
    const firstOffset = async (from: 'earliest' | 'latest') => {
      await using consumer = client.consumer({ group: from, topics: ['orders'], from });
      const first = consumer[Symbol.asyncIterator]().next();
      await world.sleep(3_000);
      await client.producer().send({ topic: 'orders', value: 'new' });
      const next = await first;
      return next.done === true ? undefined : next.value.offset;
    };
    for (const group of ['earliest', 'latest']) await run(offsets.commit(group, -2));
    expect([await run(firstOffset('latest')), await run(firstOffset('earliest'))]).toEqual([
      3n,
      0n,
    ]);
  });

  it('removes the offset until feature level 3, since version 0.2.0 would misread it', async () => {
    const { client, run, offsets } = await startWithOrders({ initialFeatureLevel: 2 });
    await run(offsets.commit('billing', 3));
    await run(offsets.commit('billing', -2));
    expect(await run(offsets.fetch('billing'))).toEqual([-1, '']);
    await run(client.admin.finalizeFeatures());
    await run(offsets.commit('billing', -2));
    expect(await run(offsets.fetch('billing'))).toEqual([-2, 'note']);
  });

  it('is restored from a backup', slow, () =>
    BackupScene.play(async (scene) => {
      const offsets = new KafkaOffsets(scene.cluster);
      await scene.create({ orders: tiered });
      await scene.send('orders', 'a');
      await offsets.commit('billing', -2);
      await scene.admin.backups.create();
      await scene.replaceCluster();
      await scene.restore();
      expect(await offsets.fetch('billing')).toEqual([-2, 'note']);
    }),
  );

  it('is copied by a mirror, over the position that it had copied before', slow, () =>
    MirrorScene.play(async (scene) => {
      const { source, target, clusters } = scene;
      await source.create('orders');
      await source.send('orders', 'a');
      await source.commit('billing', 'orders', 1n);
      const { kill } = scene.startMirror();
      await scene.untilCommitted('billing', 1);
      kill();
      await new KafkaOffsets(source.cluster).commit('billing', -2);
      await promote(clusters, 0);
      expect(await new KafkaOffsets(target.cluster).fetch('billing')).toEqual([-2, 'note']);
    }),
  );
});

it(
  'an offset outlasts both the retention time of its commit and that of the broker',
  slow,
  expectRetentionTimeKept,
);
