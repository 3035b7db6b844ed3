/** Queues whose jobs are in a failing bucket, or in a topic that is recreated, expires or is compacted. */
import { deepStrictEqual, ok } from 'node:assert';
import type { ProducerRecord, QueueConfig } from '../../../client/index.ts';
import { promptResponse } from '../../support/runtime/memory-bucket.ts';
import { connectClient, createCluster } from './setup.ts';

const jobs = { topic: 'jobs', partition: 0 };
const tiered = {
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
    settings: { 'retention-check-ms': '300' },
    coordinators: { partitions: 1, segmentBytes: 65_536 },
    tiering: { tickMs: 100 },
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
    replicas().every(({ localStartOffset }) => localStartOffset === 1),
  );
  cluster.bucket.behavior = () => ({
    appliedAfterMs: undefined,
    respondsAfterMs,
    failure: 'unavailable',
  });
  await run(admin.electLeader(jobs, { leader: 1 }));
  await time.advance(3_000);
  await send('local');
  await until('a local job runs at once (L12)', () => done.includes('local'), 500);
  deepStrictEqual((await run(admin.describeQueue('mail'))).ready, 1);
  cluster.bucket.behavior = () => promptResponse;
  await until('the other job runs after the outage (L12)', () => done.length > 1, 30_000);
  deepStrictEqual(done, ['local', 'remote']);
}

export async function expectRecreatedTopicIsReadInFull(): Promise<void> {
  const { admin, run, done, send, work, until } = await startJobs({}, { from: 'latest' });
  await run(admin.deleteTopic('jobs'));
  await run(admin.createTopic({ name: 'jobs', assignment: [[2]] }));
  await send('first');
  await run(admin.alterQueue('mail', { attempts: 2 }));
  work();
  await until('the first job runs (S32)', () => done.includes('first'));
}
