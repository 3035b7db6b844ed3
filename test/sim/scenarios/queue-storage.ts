/** Queues whose jobs are in a failing bucket, or in a topic that is recreated, expires or is compacted. */
import { deepStrictEqual, match, ok } from 'node:assert';
import type { ProducerRecord, QueueConfig } from '../../../client/index.ts';
import { queuesTopic } from '../../../proto/metadata/topic-name.ts';
import { promptResponse } from '../../support/runtime/memory-bucket.ts';
import { connectClient, createCluster } from './setup.ts';

const jobs = { topic: 'jobs', partition: 0 };
export const tiered = {
  'remote.storage.enable': 'true',
  'remote.upload.interval.ms': '100',
  'local.retention.ms': '0',
};

/** The queue `mail` on one partition, which broker 2 leads and broker 1 follows. */
export async function startJobs(
  config: Record<string, string>,
  queue: Omit<QueueConfig, 'topics'> = {},
) {
  const { world, cluster } = createCluster(['broker,controller', 'broker'], {
    heartbeatMs: 250,
    settings: { 'retention-check-ms': '300', 'cleaner-check-ms': '300' },
    coordinators: { partitions: 1, segmentBytes: 65_536 },
    tiering: { checkMs: 100 },
  });
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  const { admin } = client;
  const { topicId } = await run(admin.createTopic({ name: 'jobs', assignment: [[2, 1]], config }));
  await run(admin.createQueue({ name: 'mail', topics: ['jobs'], ...queue }));
  const done: string[] = [];
  return {
    world,
    time,
    cluster,
    client,
    admin,
    run,
    done,
    replicas: () => [2, 1].flatMap((node) => cluster.replica(node, topicId, 0) ?? []),
    after: (ms: number) => Math.floor(time.clock.wall() + ms),
    send: (value: string, rest: Pick<ProducerRecord, 'key' | 'deliverAt'> = {}) =>
      run(client.producer().send({ ...jobs, value, ...rest })),
    work: () => void client.queue('mail').run((job) => void done.push(job.text() ?? '')),
    until: async (expectation: string, condition: () => boolean, timeoutMs = 10_000) =>
      ok(await time.runUntil(condition, timeoutMs), `expected that ${expectation}`),
  };
}

/** A new leader takes over while the bucket is down, and then a job that is only there becomes due. */
export async function expectLocalJobsRunInOutage(respondsAfterMs: number): Promise<void> {
  const { time, cluster, admin, run, done, replicas, after, send, work, until } =
    await startJobs(tiered);
  work();
  await send('remote', { deliverAt: after(2_000) });
  await until('the job leaves the disks', () =>
    replicas().every(({ reader }) => reader.localStartOffset === 1),
  );
  cluster.bucket.behavior = () => ({
    appliedAfterMs: undefined,
    respondsAfterMs,
    failure: 'unavailable',
  });
  await run(admin.electLeader(jobs, { leader: 1 }));
  await time.advance(3_000);
  await send('local');
  await until(
    'a local job runs at once (rule queues-finish-every-job)',
    () => done.includes('local'),
    500,
  );
  deepStrictEqual((await run(admin.describeQueue('mail'))).ready, 1);
  cluster.bucket.behavior = () => promptResponse;
  await until(
    'the other job runs after the outage (rule queues-finish-every-job)',
    () => done.length > 1,
    30_000,
  );
  deepStrictEqual(done, ['local', 'remote']);
}

/** The bucket begins to hang unnoticed, and one receive reserves a job there together with a local one. */
export async function expectReceiveSkipsUnreadableJob(): Promise<void> {
  const { time, cluster, client, admin, run, done, replicas, after, send, until } =
    await startJobs(tiered);
  // The leader reads its oldest job to report its age, and would then have it cached.
  for (const [value, delayMs] of [
    ['oldest', 600_000],
    ['remote', 0],
  ] as const) {
    await send(value, { deliverAt: after(delayMs) });
    await until('the job leaves the disks', () =>
      replicas().every((each) => each.reader.localStartOffset === each.logEndOffset),
    );
  }
  const hang = {
    appliedAfterMs: undefined,
    respondsAfterMs: 8_000,
    failure: 'unavailable',
  } as const;
  const lastObject = [...cluster.bucket.objects.keys()].findLast((key) => key.endsWith('.log'));
  cluster.bucket.behavior = ({ kind, key }) =>
    key === lastObject || (kind === 'put' && key.endsWith('.log')) ? hang : promptResponse;
  await run(admin.electLeader(jobs, { leader: 1 }));
  await send('local');
  await time.advance(2_500);
  void client
    .queue('mail')
    .run((job) => void done.push(`${job.text()} ${job.attempt}`), { concurrency: 4 });
  await until('the local job runs (rule queues-finish-every-job)', () => done.length > 0, 3_000);
  cluster.bucket.behavior = () => promptResponse;
  await until(
    'the other job runs after the outage (rule no-job-is-skipped)',
    () => done.length > 1,
    30_000,
  );
  deepStrictEqual(done, ['local 1', 'remote 1']);
}

export async function expectRecreatedTopicIsReadInFull(): Promise<void> {
  const { admin, run, done, send, work, until } = await startJobs({}, { from: 'latest' });
  await run(admin.deleteTopic('jobs'));
  await run(admin.createTopic({ name: 'jobs', assignment: [[2]] }));
  await send('first');
  await run(admin.alterQueue('mail', { attempts: 2 }));
  work();
  await until('the first job runs (rule no-job-is-skipped)', () => done.includes('first'));
}

/** The job must be left on the follower too, which takes over. It expires once it is finished. */
export async function expectDelayedJobOutlivesRetention(place: 'disk' | 'bucket'): Promise<void> {
  const { time, admin, run, done, replicas, after, send, work, until } = await startJobs({
    'retention.ms': '500',
    ...(place === 'bucket' ? tiered : {}),
  });
  await send('late', { deliverAt: after(3_000) });
  await time.advance(2_500);
  ok(
    replicas().every(({ reader }) => reader.logStartOffset === 0),
    'rule retention-waits-for-queues: the job has expired',
  );
  match(
    (await run(admin.health())).notes.join(),
    /"jobs" keeps old records for queue "mail", which has not/,
  );
  await run(admin.electLeader(jobs, { leader: 1 }));
  work();
  await until('the job runs (rule retention-waits-for-queues)', () => done.includes('late'));
  await until('it expires', () => replicas().every(({ reader }) => reader.logStartOffset === 1));
  deepStrictEqual((await run(admin.health())).notes, []);
}

export async function expectUnknownProgressHolds(): Promise<void> {
  const { time, cluster, admin, run, replicas, send } = await startJobs({
    'retention.ms': '500',
    'min.insync.replicas': '1',
  });
  await send('waiting');
  await run(admin.reassignPartition({ topic: queuesTopic, partition: 0 }, [2]));
  await time.advance(2_000);
  cluster.node(2)?.kill();
  await time.advance(8_000);
  match((await run(admin.health())).notes.join(), /queue "mail", whose progress is unknown/);
  deepStrictEqual(
    replicas().map(({ reader }) => reader.logStartOffset),
    [0],
    'rule retention-waits-for-queues: the job has expired',
  );
}

export async function expectSlowestQueueHolds(): Promise<void> {
  const { time, admin, run, done, replicas, send, work, until } = await startJobs({
    'retention.ms': '500',
  });
  await run(admin.createQueue({ name: 'idle', topics: ['jobs'] }));
  work();
  await send('job');
  await time.advance(2_000);
  deepStrictEqual(
    [done, replicas()[0]?.reader.logStartOffset],
    [['job'], 0],
    'rule retention-waits-for-queues: the job has expired',
  );
  await run(admin.deleteQueue('idle'));
  await until('it expires with the idle queue', () => replicas()[0]?.reader.logStartOffset === 1);
}

export async function expectLongDelayIsRefusedAlone(): Promise<void> {
  const { client, run, after } = await startJobs({
    'retention.ms': '1000',
    'queue.retention.extension.ms': '2000',
  });
  const producer = client.producer();
  const outcomes = [2_900, 3_100, 0].map((ms) =>
    producer.send({ ...jobs, value: 'job', deliverAt: after(ms) }).then(() => 'accepted', String),
  );
  match((await run(Promise.all(outcomes))).join('|'), /^accepted\|.*at most 3000 ms.*\|accepted$/);
}

export async function expectCompactionWaits(): Promise<void> {
  const { world, time, done, send, work, until } = await startJobs({
    'cleanup.policy': 'compact',
    'segment.ms': '100',
  });
  for (const value of ['a', 'b', 'c']) {
    await send(value, { key: 'same' });
    await time.advance(300);
  }
  await time.advance(1_000);
  ok(
    !world.reached.has('log-compacted'),
    'rule retention-waits-for-queues: unfinished jobs were compacted',
  );
  work();
  await until('compaction resumes', () => world.reached.has('log-compacted'));
  deepStrictEqual(done, ['a', 'b', 'c']);
}
