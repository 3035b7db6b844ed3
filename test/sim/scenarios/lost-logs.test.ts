import { describe, expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import { contentOf, filesIn } from '../damage/log-files.ts';
import {
  expectAbortRebuilt,
  expectFolderKept,
  expectNeverCreatedLogToLead,
  expectNoElectionOfLostLog,
  expectOlderStoreNoticed,
  expectRevertedMachineNoticed,
  expectTailKeptWithoutActiveFlag,
  type Loss,
  losses,
  lostLogScene,
} from './lost-logs.ts';
import { createScraper } from './setup.ts';

describe('a broker that has lost track of a log', { tags: 'slow' }, () => {
  describe.each(['checked', 'unchecked'] as const)('in a store whose rows are %s', (store) => {
    it.each(Object.keys(losses) as Loss[])('is not elected if the log has %s', (loss) =>
      expectNoElectionOfLostLog(loss, store),
    );

    it('keeps the records of a folder whose row is gone', () => expectFolderKept(store));

    it('keeps the records past the checkpoint end if the active flag is gone', () =>
      expectTailKeptWithoutActiveFlag(store));
  });

  it('is suspect if its store is from before the log was created', expectOlderStoreNoticed);

  it('leads a partition whose log it never got to create', expectNeverCreatedLogToLead);
});

describe('a broker whose row of an aborted transaction has a damaged key', { tags: 'slow' }, () => {
  it('still hides the aborted records', expectAbortRebuilt);
});

describe('a broker whose machine was reverted with its memory', { tags: 'slow' }, () => {
  it('exits, and is suspect after its restart', expectRevertedMachineNoticed);
});

describe('a compacted log whose row is gone', { tags: 'slow' }, () => {
  it('keeps its records', async () => {
    const scene = await lostLogScene();
    const { time, client, cluster, run, first, second } = scene;
    const config = { 'cleanup.policy': 'compact' } as const;
    await run(client.admin.createTopic({ name: 't', assignment: [[second.id, first.id]], config }));
    await run(client.producer({ acks: 'all' }).send({ topic: 't', key: 'k', value: 'precious' }));
    await scene.stop(first);
    await losses['a missing row'](scene);
    first.start();
    await time.advance(5_000);
    expect(cluster.isFullyReplicated).toBe(true);
    const folder = `/data/logs/${topicNamed(cluster.image, 't')?.topicId}-0`;
    const paths = filesIn(first.disk, folder, /./);
    const copies = paths.map((path) => contentOf(first.disk, path));
    expect(filesIn(first.disk, '/data/kept', /./)).toEqual([]);
    expect(copies.join()).toContain('precious');
  });
});

describe('a replica with committed records that its leader lacks', { tags: 'slow' }, () => {
  it('is reported as halted, and then as quarantined once the guide is followed', async () => {
    const scene = await lostLogScene();
    const { time, client, cluster, run, send, stop, first, second } = scene;
    const findings = async () => {
      const { status, problems, notes } = await run(client.admin.health());
      const scrape = createScraper(scene.world);
      const metrics = [
        await scrape(first, 'replicas_halted'),
        await scrape(first, 'logs_quarantined'),
      ];
      const storage = [...problems, ...notes].filter((text) => text.includes('damaged-storage.md'));
      return { status, storage, metrics };
    };
    const config = { 'min.insync.replicas': 1 };
    await run(client.admin.createTopic({ name: 't', assignment: [[second.id, first.id]], config }));
    await send('kept');
    await time.advance(500);
    // A copy that is seconds old goes unnoticed, and with min ISR 1 no other replica is awaited.
    const older = copyStorage(second);
    await send('lost');
    await time.advance(500);
    await stop(first);
    second.loseDisk(older);
    second.start();
    await time.advance(3_000);
    first.start();
    await time.advance(3_000);
    expect(await findings()).toEqual({
      status: 'degraded',
      storage: [expect.stringContaining(`Broker ${first.id} has halted 1 replica (t/0)`)],
      metrics: [1, 0],
    });

    await stop(first);
    const [files, name] = [first.disk.mount(), logName(scene.key())];
    await files.makeDirectory('/data/quarantine');
    await files.rename(`/data/logs/${name}`, `/data/quarantine/${name}-halted`);
    first.start();
    await time.advance(3_000);
    expect(cluster.isFullyReplicated).toBe(true);
    expect(await findings()).toEqual({
      status: 'healthy',
      storage: [expect.stringContaining(`Broker ${first.id} keeps 1 log in quarantine`)],
      metrics: [0, 1],
    });

    await first.disk.mount().removeTree(`/data/quarantine/${name}-halted`);
    await time.advance(6_000);
    expect(await findings()).toEqual({ status: 'healthy', storage: [], metrics: [0, 0] });
  });
});
