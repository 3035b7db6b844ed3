/** Scripted disasters in which a backup meets schedules, queues and other tenants. Each throws if its rule is broken. */
import { deepStrictEqual, equal, match, ok, rejects } from 'node:assert/strict';
import type { Job } from '../../../client/queue/job.ts';
import { prepareRestore, readTicks, verify } from '../backup/disaster.ts';
import { BackupScene, compacted, shortRetention, tiered } from './backups.ts';

/** Leaves a transaction open until the returned function commits it. */
async function openTransaction(scene: BackupScene, topic: string): Promise<() => Promise<void>> {
  let commit: (() => void) | undefined;
  const done = scene.client.producer().transaction(async (transaction) => {
    await transaction.send({ topic, key: 'open', value: 'open' });
    await new Promise<void>((resolve) => {
      commit = resolve;
    });
  });
  done.catch(() => undefined);
  await scene.until('the transaction is open', () => commit !== undefined);
  return () => {
    commit?.();
    return done;
  };
}

/** Waits for `count` more partial points. */
async function awaitPartialPoints(scene: BackupScene, count: number): Promise<void> {
  const list = () => scene.admin.backups.list();
  const last = (await list()).at(-1)?.sequence ?? 0;
  await scene.until(
    'there are partial points',
    async () =>
      (await list()).filter(({ sequence, gapCount }) => sequence > last && gapCount).length >=
      count,
  );
}

/** Runs a queue until it is idle, and returns the values of the jobs that ran. */
async function work(scene: BackupScene, name: string, handle?: (job: Job) => unknown) {
  const values: string[] = [];
  await using worker = scene.client.queue(name);
  const running = worker.run(async (job) => {
    values.push(job.text() ?? '');
    await handle?.(job);
  });
  running.catch(() => undefined);
  await scene.world.sleep(3_000);
  return values;
}

/** The position of a schedule is backed up, and never ahead of its occurrences, which a transaction holds up. */
export function expectNoTickSkipped(stateTopic: string, waitMs: number): Promise<void> {
  const script = async (scene: BackupScene): Promise<void> => {
    const options = { cron: '* * * * * *', topic: 'jobs', value: 'tick', stateTopic };
    await scene.create({ jobs: tiered });
    await scene.client.schedule('billing', options);
    await scene.world.sleep(2_000);
    await scene.admin.backups.create();
    await openTransaction(scene, 'jobs');
    await scene.world.sleep(waitMs);
    await scene.replaceCluster();
    await scene.restore();
    const restored = await readTicks(scene.client, 'jobs');
    await scene.client.schedule('billing', options);
    await scene.world.sleep(2_000);
    const { count, skipped } = await readTicks(scene.client, 'jobs');
    deepStrictEqual(skipped, []);
    ok(restored.count > 0 && count > restored.count + waitMs / 1_000);
  };
  return BackupScene.play(script, { 'backup-interval-ms': '300' });
}

/** Progress that is written while a point waits is left to the next one, like its output. */
export function expectProgressPrecedesEnds(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const positions = { 'cleanup.policy': 'compact', 'backup.progress': true } as const;
    await scene.create({ positions, inputs: tiered, outputs: tiered, busy: tiered });
    await scene.send('inputs', 'a', 'b');
    for (const topic of ['outputs', 'positions']) await scene.send(topic, 'a');
    await scene.consume('billing', 'inputs', 1);
    const commit = await openTransaction(scene, 'busy');
    const point = scene.admin.backups.create();
    await scene.world.sleep(2_000);
    for (const topic of ['outputs', 'positions']) await scene.send(topic, 'b');
    await scene.consume('billing', 'inputs', 1);
    await commit();
    await point;
    await scene.replaceCluster();
    await scene.restore();
    deepStrictEqual([await scene.read('outputs'), await scene.read('positions')], [['a'], ['a']]);
    deepStrictEqual(await scene.committed('billing'), [1]);
  });
}

/** The queue keeps its settings and progress, and receives from its deleted topic once that is back. */
export function expectQueueOutlivesTopics(): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ payouts: tiered, old: tiered, dead: {} });
    await scene.admin.createQueue({ name: 'pay', topics: ['payouts', 'old'], deadLetter: 'dead' });
    for (const topic of ['old', 'dead']) await scene.admin.deleteTopic(topic);
    const job = await scene.client.producer().send({ topic: 'payouts', value: 'cancelled' });
    await scene.admin.cancelJob('pay', job);
    await scene.send('payouts', 'finished');
    deepStrictEqual(await work(scene, 'pay'), ['finished']);
    const queues = await scene.admin.listQueues();
    await scene.admin.backups.create();
    await scene.replaceCluster();
    equal(await scene.restore(), 0);
    deepStrictEqual(await scene.admin.listQueues(), queues);
    await scene.create({ old: {} });
    await scene.send('old', 'new');
    deepStrictEqual(await work(scene, 'pay'), ['new']);
  });
}

/** New letters take the offsets of cancelled ones if the topic had no backup. With one, those stay cancelled. */
export function expectDeadJobsListed(isBackedUp: boolean): Promise<void> {
  return BackupScene.play(async (scene) => {
    const fail = async (...values: string[]) => {
      await scene.send('mail', ...values);
      await work(scene, 'mail', (job) => job.reject('no server'));
      return (await scene.admin.listJobs('mail', { state: 'dead' })).jobs;
    };
    await scene.create({ mail: tiered, dead: isBackedUp ? tiered : {} });
    await scene.admin.createQueue({ name: 'mail', topics: ['mail'], deadLetter: 'dead' });
    for (const job of (await fail('a', 'b', 'c')).slice(1))
      await scene.admin.cancelJob('mail', job);
    await scene.admin.backups.create();
    await scene.replaceCluster();
    await scene.restore();
    const expected = isBackedUp ? ['a', 'x', 'y', 'z'] : ['x', 'y', 'z'];
    equal((await fail('x', 'y', 'z')).length, expected.length);
    await scene.admin.redriveQueue('mail');
    deepStrictEqual(await work(scene, 'mail'), expected);
  });
}

/**
 * An order is committed and deleted while a transaction keeps its invoice from the bucket. Later
 * topics are still backed up. The order is handled again, unless the operator wants the newest progress.
 */
export function expectPartialPointSkipsNothing(usesNewestProgress: boolean): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ orders: tiered, invoices: tiered });
    await scene.send('orders', 'a', 'b');
    await scene.send('invoices', 'for a');
    await scene.consume('billing', 'orders', 1);
    await scene.admin.backups.create();
    await openTransaction(scene, 'invoices');
    await scene.send('invoices', 'for b');
    await scene.consume('billing', 'orders', 1);
    await scene.admin.deleteRecords({ topic: 'orders', partition: 0, before: 2n });
    await scene.create({ later: compacted });
    await scene.send('later', 'saved');
    await awaitPartialPoints(scene, 3);
    await rejects(scene.admin.backups.create({ timeoutMs: 2_000 }), /invoices\/0 delays it/);
    match((await scene.admin.health()).problems.join(), /complete recovery point.*invoices\/0/);
    const [oldest] = await scene.admin.backups.list();
    ok(oldest !== undefined && oldest.gapCount === undefined, 'the complete point has expired');
    const { source, problems } = await verify(scene.cluster);
    deepStrictEqual(problems, []);
    match(
      source?.gaps[0]?.description ?? '',
      /written to invoices\/0 after .*waiting for the transaction/,
    );

    await scene.replaceCluster();
    equal(await scene.restore({ usesNewestProgress }), usesNewestProgress ? 1 : 0);
    deepStrictEqual(await scene.committed('billing'), [usesNewestProgress ? 2 : 1]);
    deepStrictEqual(
      [await scene.read('orders'), await scene.read('invoices'), await scene.read('later')],
      [['a', 'b'], ['for a'], ['saved']],
    );
  }, shortRetention);
}

/** The first schedule starts while points are partial. They have its jobs, but may not have its position. */
export function expectNewPositionsReported(): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ jobs: tiered, busy: tiered });
    await scene.admin.backups.create();
    await openTransaction(scene, 'busy');
    await awaitPartialPoints(scene, 1);
    await scene.client.schedule('billing', { cron: '* * * * * *', topic: 'jobs', value: 'tick' });
    await awaitPartialPoints(scene, 2);
    await scene.replaceCluster();
    const restore = await prepareRestore(scene.cluster, scene.client, { isForced: true });
    match(restore.omissions.join(), /the records of highwater.schedules\/0/);
    equal(await restore.run(), 1);
  }, shortRetention);
}

/** Keeps a transaction open at all times, each for three seconds. */
function overlapTransactions(scene: BackupScene, topic: string): void {
  const repeat = async (afterMs: number): Promise<void> => {
    for (await scene.world.sleep(afterMs); ;) {
      const commit = await openTransaction(scene, topic);
      await scene.world.sleep(3_000);
      await commit();
    }
  };
  for (const afterMs of [0, 500, 1_000, 1_500, 2_000, 2_500])
    repeat(afterMs).catch(() => undefined);
}

/** A tenant makes every point wait, and meanwhile changes the history of its other topics. */
export function expectTenantStopsNoBackup(): Promise<void> {
  return BackupScene.play(async (scene) => {
    const { admin, world } = scene;
    const removable = { ...tiered, 'remote.log.delete.on.disable': true };
    await scene.create({ waiting: tiered, flipped: removable });
    await admin.backups.create();
    overlapTransactions(scene, 'waiting');
    void (async () => {
      for (; ; await world.sleep(200))
        for (const isOn of [false, true])
          await admin.alterTopic('flipped', { 'remote.storage.enable': isOn });
    })().catch(() => undefined);
    await world.sleep(1_000);
    await scene.create({ payments: tiered });
    await scene.send('payments', 'paid');
    await awaitPartialPoints(scene, 3);
    await scene.replaceCluster();
    equal(await scene.restore({ topic: 'payments', takesOver: true }), 0);
    deepStrictEqual(await scene.read('payments'), ['paid']);
  }, shortRetention);
}

/** Transactions that always outlast the first wait do not make every point partial. */
export function expectLongTransactionsComplete(): Promise<void> {
  return BackupScene.play(async (scene) => {
    await scene.create({ waiting: tiered });
    await scene.admin.backups.create();
    overlapTransactions(scene, 'waiting');
    await awaitPartialPoints(scene, 1);
    await scene.admin.backups.create();
  }, shortRetention);
}
