import { describe, expect, it } from 'vitest';
import { defineQueue } from '../../../client/definitions/queue.ts';
import { codecs } from '../../../client/typed/codecs.ts';
import { defineTopic } from '../../../client/typed/topic.ts';
import { promptResponse } from '../../support/runtime/memory-bucket.ts';
import { prepareRestore } from '../backup/disaster.ts';
import { BackupScene, compacted, shortRetention, tiered } from './backups.ts';
import {
  expectDeadJobsListed,
  expectLongTransactionsComplete,
  expectNewPositionsReported,
  expectNoTickSkipped,
  expectPartialPointSkipsNothing,
  expectProgressPrecedesEnds,
  expectQueueOutlivesTopics,
  expectTenantStopsNoBackup,
} from './restored-features.ts';

describe('a restore', () => {
  it.each([
    ['highwater.schedules', 1_800],
    ['billing.state', 10_000],
  ])(
    'skips no occurrence of a schedule with its state in %s, %i ms after a point',
    expectNoTickSkipped,
  );
  it('has no progress whose output was written while its point waited', expectProgressPrecedesEnds);
  it('keeps a queue that has outlived its topics', expectQueueOutlivesTopics);
  it.each([false, true])('hides no dead job (letters backed up: %s)', expectDeadJobsListed);

  it('of a topic reports the progress of a queue that no longer exists as missing', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ mail: tiered });
      await scene.admin.createQueue({ name: 'mail', topics: ['mail'] });
      await scene.send('mail', 'a');
      await scene.admin.deleteTopic('mail');
      await scene.admin.deleteQueue('mail');
      const report: string[] = [];
      expect(await scene.restore({ takesOver: false, topic: 'mail' }, report)).toBe(1);
      expect(report.join()).toContain('the progress of queue "mail"');
      await scene.send('mail', 'b');
    }));
});

describe('a backup includes', () => {
  it('the dead letters of a defined queue whose topic is backed up', () =>
    BackupScene.play(async (scene) => {
      const topic = defineTopic({ name: 'mail', value: codecs.json(), config: tiered });
      await scene.client.ensure([defineQueue({ name: 'mail', topic })]);
      const dead = (await scene.admin.listTopics()).find(({ name }) => name === 'mail.failed');
      expect(dead?.config).toEqual(tiered);
    }));

  it('a state topic that was created before its schedule', () =>
    BackupScene.play(async (scene) => {
      await scene.create({ jobs: tiered, state: { 'cleanup.policy': 'compact' } });
      await scene.client.schedule('s', {
        cron: '@daily',
        topic: 'jobs',
        value: '',
        stateTopic: 'state',
      });
      await scene.admin.backups.create();
      await scene.replaceCluster();
      await scene.restore();
      expect(await scene.read('state')).toHaveLength(1);
    }));
});

describe('a partial point', () => {
  it.each([false, true])(
    'names its gap, and advances a group only on request (%s)',
    expectPartialPointSkipsNothing,
  );
  it('reports a state topic that is newer than its progress', expectNewPositionsReported);
  it('is made whatever one tenant does', expectTenantStopsNoBackup);
  it(
    'is followed by a complete one, although transactions overlap',
    expectLongTransactionsComplete,
  );

  it('is made while partitions have no leader, and reports one that it has nothing of', () =>
    BackupScene.play(
      async (scene) => {
        await scene.create({ offline: compacted }, [3]);
        await scene.send('offline', 'old');
        await scene.admin.backups.create();
        await scene.create({ unsaved: tiered }, [3]);
        scene.cluster.node(3)?.kill();
        await scene.create({ later: tiered }, [2]);
        await scene.send('later', 'new');
        await scene.world.sleep(30_000);
        await scene.replaceCluster();
        const restore = await prepareRestore(scene.cluster, scene.client, { isForced: true });
        expect(restore.omissions).toEqual([expect.stringContaining('the records of unsaved/0')]);
        expect(await restore.run()).toBe(1);
        expect([await scene.read('offline'), await scene.read('later')]).toEqual([
          ['old'],
          ['new'],
        ]);
      },
      shortRetention,
      ['controller', 'broker', 'broker'],
    ));

  it('does not make a slow first copy start again', () =>
    BackupScene.play(async (scene) => {
      const { bucket } = scene.cluster;
      await scene.admin.backups.create();
      const copies = new Set<string | undefined>();
      bucket.onChange = (key) => void (key.startsWith('copies/') && copies.add(key.split('/')[1]));
      bucket.behavior = ({ kind, key }) =>
        kind === 'put' && key.startsWith('copies/')
          ? { appliedAfterMs: 1, respondsAfterMs: 4_000 }
          : promptResponse;
      await scene.create({ large: compacted });
      await scene.send('large', 'a');
      const hasPartial = async () =>
        (await scene.admin.backups.list()).some((point) => point.gapCount);
      await scene.until('a point is partial', hasPartial);
      await scene.admin.backups.create();
      expect(copies.size).toBe(1);
    }, shortRetention));
});
