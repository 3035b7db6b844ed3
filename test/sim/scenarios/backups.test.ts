import { describe, expect, it } from 'vitest';
import { promptResponse } from '../../support/runtime/memory-bucket.ts';
import { verify } from '../backup/disaster.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import {
  BackupScene,
  compacted,
  expectDeletedInputsReturn,
  expectDeletedKeyStaysDeleted,
  expectEmptyLeaderErasesNothing,
  expectEndsFollowOffsets,
  expectErasedRecordsLeave,
  expectFormerOwnerChangesNothing,
  expectIncompleteRestoreResumes,
  expectOffsetsFollowHistory,
  expectOutputsInPoint,
  expectQueueContinues,
  expectTokensRise,
  expectYoungTopicSurvivesDeletion,
  shortRetention,
  tiered,
} from './backups.ts';

const slow = { tags: 'slow' } as const;
const outage = { appliedAfterMs: undefined, respondsAfterMs: 1, failure: 'unavailable' } as const;
const combined = 'broker,controller';

describe('a restore', () => {
  it('has the outputs of every input that its offsets skip', expectOutputsInPoint);
  it('has the output of an input that was handled during its point', expectEndsFollowOffsets);
  it.each([tiered, compacted])(
    'moves an offset back to where an unclean election changed the log (%j)',
    slow,
    expectOffsetsFollowHistory,
  );
  it('continues a queue where it was, with its delayed jobs', expectQueueContinues);
  it('brings back the inputs that were deleted after its point', expectDeletedInputsReturn);
  it('keeps lock tokens rising, also when it is repeated', expectTokensRise);
  it(
    'does not bring back a key whose tombstone no point has seen',
    slow,
    expectDeletedKeyStaysDeleted,
  );
  it(
    'stays incomplete while a group has members, and can be resumed',
    expectIncompleteRestoreResumes,
  );

  it('with --at has nothing newer than its point', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered, prices: compacted });
      for (const topic of ['orders', 'prices']) await scene.send(topic, 'good');
      const { completedAtMs } = await scene.admin.backups.create();
      for (const topic of ['orders', 'prices']) await scene.send(topic, 'bad');
      await scene.admin.backups.create();
      await scene.replaceCluster();
      await scene.restore({ at: { timeMs: completedAtMs } });
      for (const topic of ['orders', 'prices']) expect(await scene.read(topic)).toEqual(['good']);
    }));

  it('by age is resumed from the same point, and shows in health until then', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered });
      await scene.send('orders', 'good');
      const { completedAtMs: timeMs } = await scene.admin.backups.create();
      await scene.send('orders', 'bad');
      const { sequence } = await scene.admin.backups.create();
      const copy = { takesOver: false, topic: 'orders', rename: 'copy' };
      const onProgress = () => expect.fail('interrupted');
      await expect(scene.restore({ ...copy, at: { timeMs }, onProgress })).rejects.toThrow(
        'interrupted',
      );
      expect((await scene.admin.health()).problems.join()).toContain('"copy" is unfinished');
      await expect(scene.restore({ ...copy, at: { sequence }, acceptsLoss: true })).rejects.toThrow(
        '--restart',
      );
      await scene.restore({ ...copy, at: { timeMs: Infinity, isAge: true } });
      expect(await scene.read('copy')).toEqual(['good']);
    }));

  it('of a topic uses the last point with its records, and fails without any', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered, unsaved: {} });
      await scene.send('orders', 'a');
      await scene.admin.backups.create();
      await scene.admin.alterTopic('orders', {
        'remote.storage.enable': false,
        'remote.log.delete.on.disable': true,
      });
      await scene.admin.backups.create();
      await scene.restore({ takesOver: false, topic: 'orders', rename: 'copy' });
      expect(await scene.read('copy')).toEqual(['a']);
      await expect(
        scene.restore({ takesOver: false, topic: 'unsaved', rename: 'empty' }),
      ).rejects.toThrow('--accept-loss');
    }));

  it('does not go back to the former cluster once the new one has points', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered });
      await scene.admin.backups.create();
      await scene.replaceCluster();
      await scene.restore();
      await scene.admin.deleteTopic('orders');
      await expect(scene.restore()).rejects.toThrow('choose a point with --at');
    }));

  it('is refused if an application has created one of its topics first', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ accounts: compacted });
      await scene.send('accounts', 'a');
      await scene.admin.backups.create();
      await scene.replaceCluster();
      await scene.create({ accounts: compacted });
      await expect(scene.restore()).rejects.toThrow('cannot be restored');
      await scene.admin.deleteTopic('accounts');
      await scene.restore();
      expect(await scene.read('accounts')).toEqual(['a']);
    }));
});

describe('a recovery point', () => {
  it(
    'is held after an unclean election, until it is released',
    slow,
    expectEmptyLeaderErasesNothing,
  );

  it('waits for an open transaction, which health names', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered });
      await scene.client.producer().transaction(async (transaction) => {
        await transaction.send({ topic: 'orders', value: 'open' });
        const reason = 'orders/0 delays it: it is waiting for the transaction at offset 0';
        await expect(scene.admin.backups.create({ timeoutMs: 6_000 })).rejects.toThrow(reason);
        expect(await scene.admin.health()).toMatchObject({
          status: 'degraded',
          problems: [expect.stringContaining(reason)],
        });
      });
      await scene.admin.backups.create();
      expect(await scene.admin.health()).toMatchObject({
        status: 'healthy',
        backup: { ageMs: expect.any(Number) as unknown },
      });
    }, shortRetention));

  it('that waits does not hold up the copies of compacted topics', () =>
    BackupScene.play(
      async (scene) => {
        await scene.create({ busy: tiered, prices: compacted });
        await scene.client.producer().transaction(async (transaction) => {
          await transaction.send({ topic: 'busy', value: 'open' });
          await scene.world.sleep(1_000);
          await scene.send('prices', 'newest price');
          await scene.until('the price is copied', () => scene.bucketHas('newest price'));
        });
      },
      { 'backup-interval-ms': '300' },
    ));

  it('that is overdue shows in health, even if only compacted topics wait', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ accounts: compacted });
      await scene.admin.backups.create();
      scene.cluster.bucket.behavior = () => outage;
      await scene.world.sleep(6_000);
      expect((await scene.admin.health()).problems).toEqual([
        expect.stringMatching(/^The newest complete recovery point is 6 s old: cannot get catalog/),
      ]);
      scene.cluster.bucket.behavior = () => promptResponse;
      await scene.until(
        'the cluster is healthy',
        async () => (await scene.admin.health()).status === 'healthy',
      );
    }, shortRetention));

  it('copies compacted partitions at once, and after a restart only their new records', slow, () =>
    BackupScene.play(async (scene) => {
      const { admin, cluster, world } = scene;
      const partitions = Array.from({ length: 64 }, (_, partition) => partition);
      await admin.createTopic({ name: 't', partitions: partitions.length, config: compacted });
      await scene.client
        .producer()
        .sendBatch(
          partitions.map((partition) => ({ topic: 't', partition, key: 'k', value: 'old' })),
        );
      let [inFlight, maxInFlight] = [0, 0];
      cluster.bucket.behavior = () => {
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        world.time.clock.after(40, () => inFlight--);
        return { appliedAfterMs: 1, respondsAfterMs: 40 };
      };
      await admin.backups.create();
      expect(maxInFlight).toBeGreaterThanOrEqual(32);
      const written: string[] = [];
      cluster.bucket.onChange = (key, bytes) =>
        void (key.startsWith('copies/') && written.push(String(bytes)));
      cluster.node(1)?.restart();
      await scene.send('t', 'new');
      await admin.backups.create();
      expect(written).toHaveLength(2);
      expect(written.join()).not.toContain('old');
    }),
  );
});

describe('the last records reach the bucket', () => {
  it.each([[[combined]], [[combined, combined, combined]]] as const)(
    'when %j stop cleanly during writes',
    { tags: 'slow' },
    (roles) =>
      BackupScene.play(
        async (scene) => {
          await scene.create({ orders: tiered, prices: compacted });
          const acknowledged = { orders: [] as string[], prices: [] as string[] };
          const producer = scene.client.producer();
          for (const [topic, values] of Object.entries(acknowledged))
            void (async () => {
              for (let value = '0'; ; value = String(values.push(value)))
                await producer.send({ topic, key: value, value });
            })().catch(() => undefined);
          await scene.world.sleep(200);
          await Promise.all(scene.cluster.nodes.map(async ({ running }) => running?.stop()));
          await scene.replaceCluster();
          await scene.restore();
          for (const [topic, values] of Object.entries(acknowledged)) {
            expect(values.length).toBeGreaterThan(10);
            expect((await scene.read(topic)).slice(0, values.length)).toEqual(values);
          }
        },
        {},
        roles,
      ),
  );

  it('before their topic is deleted', expectYoungTopicSurvivesDeletion);

  it('before their topic is deleted, even while a transaction delays the point', () =>
    BackupScene.play(
      async (scene) => {
        await scene.create({ busy: tiered, prices: compacted });
        await scene.admin.backups.create();
        await scene.client.producer().transaction(async (transaction) => {
          await transaction.send({ topic: 'busy', value: 'open' });
          await scene.world.sleep(1_000);
          await scene.send('prices', 'last');
          await scene.admin.deleteTopic('prices');
          expect(scene.world.reached.has('backup-tail-missing')).toBe(true);
          await scene.restore({ takesOver: false, topic: 'prices' });
        });
        expect(await scene.read('prices')).toEqual(['last']);
      },
      { 'backup-interval-ms': '300' },
    ));

  it('or else a shutdown gives up, and says so', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered });
      scene.cluster.bucket.behavior = () => ({ ...outage, respondsAfterMs: 1_000_000 });
      await scene.send('orders', 'a');
      await scene.cluster.node(1)?.running?.stop();
      expect(scene.world.reached.has('remote-tail-not-uploaded')).toBe(true);
    }));
});

describe('the bucket', () => {
  it('is not changed by a running cluster that has lost it', expectFormerOwnerChangesNothing);
  it('loses erased records', slow, expectErasedRecordsLeave);

  it('is not changed by the disks of its former owner, whose last records can still be read', () =>
    BackupScene.play(
      async (scene) => {
        const { cluster } = scene;
        const node = cluster.node(1);
        if (node === undefined) throw new Error('no node');
        await scene.create({ orders: { ...tiered, 'local.retention.ms': 0 } });
        await scene.send('orders', 'saved');
        await scene.admin.backups.create();
        await scene.send('orders', 'unsaved');
        node.kill();
        const oldDisk = copyStorage(node);
        await scene.replaceCluster();
        await scene.restore();
        await scene.send('orders', 'new', 'newer');
        await scene.admin.backups.create();

        node.loseDisk(oldDisk);
        const before = new Map(cluster.bucket.objects);
        await scene.start();
        await scene.world.sleep(3_000);
        expect(await scene.read('orders')).toEqual(['saved', 'unsaved']);
        await scene.admin.alterTopic('orders', { 'retention.ms': 1 });
        await scene.world.sleep(3_000);
        expect(cluster.bucket.objects).toEqual(before);
      },
      { 'retention-check-ms': '300' },
    ));
});

describe('verify', () => {
  /** Two points, of which the second has another offset and more records. */
  const withTwoPoints = (script: (scene: BackupScene, first: number) => Promise<void>) =>
    BackupScene.play(async (scene) => {
      await scene.create({ orders: tiered, accounts: compacted });
      const points: number[] = [];
      for (const value of ['a', 'b']) {
        for (const topic of ['orders', 'accounts']) await scene.send(topic, value);
        await scene.consume('billing', 'orders', 1);
        points.push((await scene.admin.backups.create()).sequence);
      }
      await scene.replaceCluster();
      await script(scene, points[0] ?? 0);
    });

  it('finds every object that is missing or corrupt', () =>
    withTwoPoints(async (scene) => {
      const { objects } = scene.cluster.bucket;
      expect((await verify(scene.cluster)).problems).toEqual([]);
      const needed = scene.keys(/^(catalog$|manifests|data|copies|pages)/);
      const newest = needed.findLast((key) => key.startsWith('pages/'))?.split('-')[0] ?? '';
      for (const key of needed) {
        const intact = objects.get(key) ?? Buffer.alloc(0);
        objects.delete(key);
        expect((await verify(scene.cluster)).problems, `without ${key}`).not.toEqual([]);
        objects.set(key, Buffer.from(intact).fill((intact.at(-1) ?? 0) ^ 1, intact.length - 1));
        if (!key.startsWith('pages/') || key.startsWith(newest))
          expect((await verify(scene.cluster)).problems, `with a corrupt ${key}`).not.toEqual([]);
        objects.set(key, intact);
      }
    }));

  it('offers the point before a damaged one, as does a restore', () =>
    withTwoPoints(async (scene, first) => {
      for (const key of scene.keys(new RegExp(`^pages/0*${first + 1}-`)))
        scene.cluster.bucket.objects.delete(key);
      expect((await verify(scene.cluster)).advice).toContain(`--at ${first}`);
      await expect(scene.restore()).rejects.toThrow(`--at ${first}`);
      await scene.restore({ at: { sequence: first } });
      expect([await scene.read('accounts'), await scene.committed('billing')]).toEqual([
        ['a'],
        [1],
      ]);
    }));

  it('passes again after the next requested point, which replaces lost pages and copies', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ accounts: compacted });
      await scene.send('accounts', 'a');
      await scene.consume('billing', 'accounts', 1);
      await scene.admin.backups.create();
      for (const key of scene.keys(/^(catalog$|pages|copies.*\d$)/))
        scene.cluster.bucket.objects.delete(key);
      const { sequence } = await scene.admin.backups.create();
      expect((await verify(scene.cluster, { sequence })).problems).toEqual([]);
    }));
});
