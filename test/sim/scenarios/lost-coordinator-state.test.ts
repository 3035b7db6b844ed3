import { describe, expect, it } from 'vitest';
import { groupsTopic, locksTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { topicId as asTopicId, partitionNumber } from '../../../proto/model/ids.ts';
import { clusterElectCommand } from '../../../tools/cli/commands/cluster-elect.ts';
import { clusterRepairCoordinatorCommand } from '../../../tools/cli/commands/cluster-repair-coordinator.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';
import type { QueueFixture } from '../../client/queue/workers.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { RawWorker } from '../cluster/queues/raw-worker.ts';
import { contentOf, deleteFile, filesIn, storedBatches } from '../damage/log-files.ts';
import {
  coordinatorOf,
  damage,
  damages,
  discardPartition,
  expectDiscardedQueueRestarts,
  expectRepairSkipsNoJob,
  expectRepairWaitsForReplica,
  expectStaleBlockSkipsNoJob,
  repair,
  startWithBacklog,
  whileStopped,
  work,
} from './lost-coordinator-state.ts';

const runAgain = 'finished and cancelled jobs will run again';

async function lossEvent(q: QueueFixture) {
  const find = async () => {
    for await (const event of q.client.admin.events({ follow: true }))
      if (event.kind === 'coordinator-state-lost') return event;
    return undefined;
  };
  return q.run(find());
}

describe('a queue whose coordinator was discarded', { tags: 'slow' }, () => {
  it('goes back to the start of the log, whatever its from says', expectDiscardedQueueRestarts);

  it('is announced by the dry run of the election, and reported afterwards', async () => {
    const { q, target, folder } = await startWithBacklog();
    await whileStopped(q, ({ disk }) => {
      for (const path of filesIn(disk, folder, /./)) deleteFile(disk, path);
    });
    expect((await runSimulated(q, clusterElectCommand, '__queues/0 --dry-run')).err).toContain(
      runAgain,
    );
    await q.run(q.client.admin.electLeader(target, { unclean: true }));
    expect(await lossEvent(q)).toMatchObject({ subject: '__queues/0' });
  });

  it('goes back in a topic that it does not list, even if it next reads it after a restart', async () => {
    const { q, values, ...coordinator } = await startWithBacklog();
    const { admin } = q.client;
    await q.run(admin.alterQueue('mail', { topics: ['results'] }));
    await discardPartition(q, coordinator);
    await whileStopped(q, () => undefined);
    const { topicId } = await q.run(admin.describeTopic('jobs'));
    const partition = { topicId: asTopicId(topicId), partition: partitionNumber(0) };
    const worker = new RawWorker(q.cluster, 'mail', 'share-consumer', partition);
    const jobs = await q.run(worker.receive({ maxWaitMs: 5_000, maxRecords: 100 }));
    expect(jobs.map(({ value }) => value)).toEqual(values);
  });

  it('does not make a later queue, or a topic that is added later, start at the beginning', async () => {
    const { q, values, ...coordinator } = await startWithBacklog();
    const { admin } = q.client;
    await q.run(q.producer.send({ topic: 'results', value: 'old' }));
    await discardPartition(q, coordinator);
    await q.run(admin.createQueue({ name: 'later', topics: ['dead'], from: 'latest' }));
    await whileStopped(q, () => undefined);
    await q.run(admin.alterQueue('later', { topics: ['jobs'] }));
    await q.run(admin.alterQueue('mail', { topics: ['jobs', 'results'] }));
    expect([await work(q, 'later'), await work(q)]).toEqual([[], values]);
  });
});

describe('the repair of a damaged coordinator', { tags: 'slow' }, () => {
  it.each(Object.keys(damages) as (keyof typeof damages)[])(
    'skips no job if %s is lost, and says what runs again',
    (kind) => expectRepairSkipsNoJob(kind),
  );

  it('skips no job if a lost block has a later head', expectStaleBlockSkipsNoJob);

  it('is refused while a replica with the records is down', expectRepairWaitsForReplica);

  it("is health's first advice, and changes nothing until the loss is accepted", async () => {
    const { q, folder } = await startWithBacklog();
    await damage(q, folder, (batches) => batches.slice(-1));
    const run = (line: string) => runSimulated(q, clusterRepairCoordinatorCommand, line);
    const preview = await run('__queues/0');
    expect(preview.code).toBe(4);
    expect(preview.err).toContain(runAgain);
    const { status, problems } = await q.run(q.client.admin.health());
    expect(status).toBe('unavailable');
    expect(problems[0]).toMatch(
      new RegExp(`repair-coordinator __queues/0.*--unclean.*${runAgain}`),
    );
    expect((await run('__queues/0 --accept-loss')).code).toBe(0);
    expect((await lossEvent(q))?.reason).toContain(runAgain);
  });

  it('reaches every replica, and outlasts a restart and a change of leader', async () => {
    const { q, values, add, target, folder } = await startWithBacklog(3);
    const { admin } = q.client;
    await damage(q, folder, (batches) => batches.slice(4, 5));
    await repair(q, target);
    expect(await work(q)).toEqual(values.slice(5));
    await whileStopped(q, () => undefined);
    for (const { id: leader } of q.cluster.brokers) {
      await q.run(admin.electLeader(target, { leader }));
      await add(String(leader));
      expect(await work(q)).toEqual([String(leader)]);
    }
    expect((await q.run(admin.health())).problems).toEqual([]);
  });

  it('leaves no damaged segment behind, at which compaction of the only replica would stop', async () => {
    const { q, target, folder } = await startWithBacklog();
    await damage(q, folder, (batches) => batches.slice(2, 3));
    await repair(q, target);
    const batches = q.cluster.brokers.flatMap(({ disk }) => storedBatches(disk, folder));
    const files = q.cluster.brokers.flatMap(({ disk }) =>
      filesIn(disk, folder).map((path) => contentOf(disk, path)),
    );
    expect(Buffer.concat(batches.map(({ bytes }) => bytes)).length).toBe(
      Buffer.concat(files).length,
    );
  });

  it("keeps a group's last intact commit, and points to group reset", async () => {
    const q = await startQueue();
    const { groups } = q.client;
    await q.send('a', 'b', 'c');
    for (const offset of [1n, 2n])
      await q.run(groups.reset('billing', { topic: 'jobs', partition: 0, to: { offset } }));
    const { target, folder } = coordinatorOf(q, groupsTopic, 'billing');
    await damage(q, folder, (batches) => batches.slice(-1));
    await repair(q, target);
    expect(await q.run(groups.describe('billing'))).toMatchObject({
      partitions: [{ committedOffset: 1n }],
    });
    expect((await lossEvent(q))?.reason).toContain('highwater group reset');
  });

  it('grants a higher token after the last grant of a lock is lost', async () => {
    const q = await startQueue();
    const first = await q.run(q.client.lock('l'));
    await q.run(first.release());
    const { target, folder } = coordinatorOf(q, locksTopic, 'l');
    await damage(q, folder, (batches) => batches);
    await repair(q, target);
    expect((await q.run(q.client.lock('l'))).token).toBeGreaterThan(first.token);
  });

  it('lets a producer continue after the end of its last transaction is lost', async () => {
    const q = await startQueue();
    const transact = (value: string) =>
      q.run(
        q.client
          .producer({ transactionalId: 'teller' })
          .transaction((tx) => tx.send({ topic: 'results', value })),
      );
    await transact('before');
    const { target, folder } = coordinatorOf(q, transactionsTopic, 'teller');
    await damage(q, folder, (batches) => batches.slice(-1));
    await repair(q, target);
    await transact('after');
    await q.run(q.pause(1_000));
    expect((await q.read('results')).map((record) => record.text())).toEqual(['before', 'after']);
  });
});
