import { describe, expect, it } from 'vitest';
import { alterConfigsApi } from '../../../proto/kafka/messages/admin.ts';
import { forcePromotion, promote } from '../../../tools/mirror/promotion.ts';
import { MirrorScene } from './mirror-scene.ts';
import {
  compacted,
  expectAbortsLeftOut,
  expectDeletedPrefixPassed,
  expectForcedPromotionSkipsNothing,
  expectLateMirrorFenced,
  expectMovedGroupKeepsOffsets,
  expectOtherTopicsUntouched,
  expectPromotionWaitsForQuiet,
  expectSameRecordsUnderFaults,
  expectSourceDecidesRetention,
  expectTruncationStops,
} from './mirrors.ts';

const slow = { tags: 'slow' } as const;
const seeds = Array.from(
  { length: Number(process.env['MIRROR_SEEDS'] ?? 2) },
  (_, index) => index + 1,
);

describe('a mirror', () => {
  it.each(seeds)(
    'keeps every offset while it and the nodes are killed (seed %i)',
    slow,
    expectSameRecordsUnderFaults,
  );
  it('leaves gaps for aborted records and markers', expectAbortsLeftOut);
  it('stops at a source that was truncated while it was away', { tags: 'slow' }, () =>
    expectTruncationStops({}, false),
  );
  it('stops at a compacted source that is truncated while it runs', slow, () =>
    expectTruncationStops(compacted, true),
  );
  it(
    'goes on after records that the source deleted uncopied, counts them and copies offsets',
    expectDeletedPrefixPassed,
  );
  it('writes neither to an existing topic nor from a recreated one', expectOtherTopicsUntouched);
  it('keeps exactly the records that the source keeps', slow, expectSourceDecidesRetention);
  it('never moves a group back that has come to this cluster', slow, expectMovedGroupKeepsOffsets);

  it('reads several MiB of one partition per round trip from a distant source', slow, () =>
    MirrorScene.play(async (scene) => {
      const { source, world } = scene;
      await source.create('orders');
      const record = { topic: 'orders', value: Buffer.alloc(512 * 1024) };
      await source.client.producer().sendBatch(Array.from({ length: 24 }, () => record));
      source.cluster.network.set({ between: ['client', 'nodes'], roundTrip: 400 });
      const { mirror } = scene.startMirror();
      await scene.until('the copy has begun', () => mirror.copiedBytes > 0);
      await world.sleep(4 * 400);
      expect(mirror.partitions.map(({ end }) => end)).toEqual([24]);
    }),
  );

  it('catches up although retention overtakes its first copy', slow, () =>
    MirrorScene.play(async (scene) => {
      const { source, target, world } = scene;
      await source.create('clicks', { 'segment.bytes': 1_048_576, 'retention.bytes': 3_000_000 });
      await source.create('orders');
      await source.send('orders', 'a');
      await source.commit('billing', 'orders', 1n);
      const producer = source.client.producer();
      const write = async (count: number): Promise<void> => {
        for (let sent = 0; sent < count; sent++)
          await producer.send({ topic: 'clicks', value: Buffer.alloc(200_000) });
      };
      await write(15);
      const { mirror } = scene.startMirror({ bytesPerSecond: 400_000 });
      await world.sleep(500);
      await write(15);
      await scene.untilCaughtUp();
      await scene.untilCommitted('billing', 1);
      expect(mirror.problems).toEqual([]);
      expect(mirror.missedOffsets).toBeGreaterThan(0);
      expect((await promote(scene.clusters, 0)).topics).toEqual(['clicks', 'orders']);
      expect((await target.read('clicks')).length).toBe((await source.read('clicks')).length);
    }),
  );

  it('stays closed when a tool replaces all its settings', () =>
    MirrorScene.play(async (scene) => {
      await scene.source.create('orders');
      await scene.copyAll();
      const configs = [{ name: 'retention.ms', value: '1000' }];
      const resources = [{ resourceType: 2, resourceName: 'orders', configs }];
      const { responses } = await scene.clusters.local.sendToController(alterConfigsApi, {
        resources,
      });
      expect(responses[0]?.errorCode).toBe(0);
      expect(await scene.clusters.survey()).toMatchObject([{ state: 'copying' }]);
    }));

  it('follows new topics, partitions and settings, with the defaults of the source', () =>
    MirrorScene.play(async (scene) => {
      const { source, target } = scene;
      await source.admin.alterTopicDefaults({ 'retention.ms': -1 });
      scene.startMirror();
      await source.create('orders');
      await scene.untilCaughtUp();
      await source.admin.addPartitions('orders', 2);
      await source.admin.alterTopic('orders', { 'cleanup.policy': 'compact' });
      await source.client.producer().send({ topic: 'orders', partition: 1, key: 'k', value: 'v' });
      await scene.world.sleep(4_000);
      expect(await target.read('orders')).toEqual(['1@0 k=v']);
      expect((await target.admin.describeTopic('orders')).config).toMatchObject({
        'retention.ms': -1,
        'cleanup.policy': 'compact',
      });
    }));

  it('follows new partitions although a queue with key order has a backlog here', () =>
    MirrorScene.play(async (scene) => {
      const { source, target } = scene;
      await source.create('orders');
      await source.send('orders', 'a');
      const { mirror } = scene.startMirror();
      await scene.untilCaughtUp();
      await target.admin.createQueue({ name: 'shipping', topics: ['orders'], order: 'key' });
      await source.admin.addPartitions('orders', 2);
      await source.client.producer().send({ topic: 'orders', partition: 1, key: 'k', value: 'v' });
      await scene.world.sleep(4_000);
      expect(mirror.problems).toEqual([]);
      expect(await target.read('orders')).toEqual(['0@0 a=a', '1@0 k=v']);
    }));

  it('copies again what this cluster has lost', slow, () =>
    MirrorScene.play(
      async (scene) => {
        const { source, target } = scene;
        await source.create('orders');
        await source.send('orders', 'a');
        scene.startMirror();
        await scene.untilCaughtUp();
        target.cluster.node(2)?.loseDisk();
        await scene.world.sleep(2_000);
        target.cluster.node(2)?.start();
        await scene.world.sleep(3_000);
        await target.admin.electLeader({ topic: 'orders', partition: 0 }, { unclean: true });
        await scene.until(
          'it is copied again',
          async () => (await target.read('orders')).length === 1,
        );
      },
      { target: ['controller', 'broker'] },
    ),
  );
});

describe('a promotion', () => {
  it(
    'needs equal and unchanging ends, no open transaction and no active group',
    slow,
    expectPromotionWaitsForQuiet,
  );
  it('copies the last offsets, and fences every mirror', expectLateMirrorFenced);
  it('by force skips no input whose output was not copied', expectForcedPromotionSkipsNothing);

  it('by force ends a mirror whose source is gone', () =>
    MirrorScene.play(async (scene) => {
      await scene.source.create('orders');
      const { ended } = scene.startMirror();
      await scene.untilCaughtUp();
      scene.source.cluster.node(1)?.kill();
      await forcePromotion(scene.clusters, false);
      expect(await ended).toBe(true);
    }));

  it('applies the deletions that the mirror has missed', { tags: 'slow' }, () =>
    MirrorScene.play(async (scene) => {
      await scene.source.create('orders');
      await scene.source.send('orders', 'erased', 'kept');
      await scene.copyAll();
      await scene.source.admin.deleteRecords({ topic: 'orders', partition: 0, before: 1n });
      await promote(scene.clusters, 0);
      expect(await scene.target.read('orders')).toEqual(['0@1 kept=kept']);
    }),
  );

  it('that was interrupted lets the mirror continue if the source has moved on', () =>
    MirrorScene.play(async (scene) => {
      await scene.source.create('orders');
      await scene.copyAll();
      await scene.target.admin.alterTopic('orders', { 'guard.lock': '__promoting' });
      await scene.source.send('orders', 'late');
      expect((await promote(scene.clusters, 0)).topics).toEqual([]);
      await scene.copyAll();
      expect((await promote(scene.clusters, 0)).topics).toEqual(['orders']);
    }));
});
