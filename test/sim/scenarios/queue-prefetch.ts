/**
 * Scenarios in which a worker that has prefetched jobs becomes slow, crashes or loses them
 * (rules share-writes-stay-in-order, prefetch-uses-no-attempts and workers-return-waiting-jobs).
 */
import { deepStrictEqual, ok } from 'node:assert';
import { openClient } from '../../../client/client.ts';
import type { Job, QueueWorkerOptions } from '../../../client/index.ts';
import { queuesTopic } from '../../../proto/metadata/topic-name.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';
import {
  connectWorker,
  hang,
  jobLeader,
  label,
  moveLeader,
  numbered,
  type QueueFixture,
} from '../../client/queue/workers.ts';
import { tapWork } from '../../support/tap-work.ts';
import { placementOf } from './transaction-cluster.ts';

export const instant = (length: number) => Array<string>(length).fill('instant');

/** Starts a worker that finishes instant jobs at once, and hangs on any other. */
export async function startStalling(q: QueueFixture, options?: QueueWorkerOptions) {
  const { client } = await connectWorker(q, 'w');
  const worker = client.queue('mail', options);
  const stalled = Promise.withResolvers<Job>();
  void worker.run((job) => (job.text() === 'instant' ? undefined : hang(stalled.resolve(job))));
  return { worker, job: await q.run(stalled.promise) };
}

/** Runs all remaining jobs on a new worker, and returns those that are not instant. */
async function finishRest(q: QueueFixture): Promise<string[]> {
  const seen: string[] = [];
  void q.client.queue('mail').run((job) => job.text() === 'instant' || seen.push(label(job)));
  await q.drained();
  return seen;
}

/** Four workers share twenty jobs of a second, which follow so many instant ones in the log. */
export async function expectSlowJobsSpread(
  handlers: 'wait' | 'block the event loop',
  instantJobs: number,
  brokers: 1 | 3 = 1,
): Promise<void> {
  const q = await startQueue({ lockMs: 30_000 }, brokers);
  const runs: { label: string; atMs: number }[] = [];
  for (const host of ['w1', 'w2', 'w3', 'w4']) {
    const { client, clock } = await connectWorker(q, host);
    void client.queue('mail').run(async (job) => {
      if (job.text() === 'instant') return;
      runs.push({ label: label(job), atMs: q.clock.now() });
      if (handlers !== 'wait') clock.pause();
      await q.pause(1_000);
      clock.resume();
    });
  }
  await q.until(async () => (await q.describe()).workers.length === 4);
  await q.run(q.pause(6_000));
  const startMs = q.clock.now();
  await q.send(...instant(instantJobs), ...numbered(20));
  await q.drained();
  const expected = numbered(20).map((value) => `${value}#1`);
  deepStrictEqual(runs.map((run) => run.label).sort(), expected.sort());
  const tookMs = Math.max(...runs.map(({ atMs }) => atMs)) + 1_000 - startMs;
  ok(tookMs < 7_000, `rule workers-return-waiting-jobs: the jobs took ${tookMs} ms`);
}

/** The jobs behind one that hangs go to another worker after a moment, even from a new leader. */
export async function expectGivenBack(brokers: 1 | 3): Promise<void> {
  const q = await startQueue({ attempts: 1, lockMs: 30_000 }, brokers);
  const values = [...instant(100), 'hangs', ...numbered(10)];
  await q.run(
    q.producer.sendBatch(values.map((value) => ({ topic: 'jobs', partition: 0, value }))),
  );
  await startStalling(q);
  ok(((await q.describe()).inFlight ?? 0) >= 11, 'the worker prefetched');
  if (brokers === 3) await moveLeader(q);
  const seen: string[] = [];
  void q.client.queue('mail').run((job) => seen.push(label(job)));
  await q.run(q.pause(brokers === 3 ? 1_000 : 300));
  const expected = numbered(10).map((value) => `${value}#1`);
  deepStrictEqual(
    seen,
    expected,
    'rule workers-return-waiting-jobs: a busy worker kept its prefetched jobs',
  );
}

/** A worker dies with one job that it has renewed as running, and others that it never started. */
export async function expectCrashChargesOnlyRunning(): Promise<void> {
  const q = await startQueue();
  await q.send(...instant(20), 'running', 'a', 'b');
  await startStalling(q, { prefetch: 30 });
  await q.run(q.pause(1_500));
  q.cluster.crashClient('w');
  deepStrictEqual(
    (await finishRest(q)).sort(),
    ['a#1', 'b#1', 'running#2'],
    'rule prefetch-uses-no-attempts',
  );
}

/** A worker dies at once, with jobs that it never started. */
export async function expectCrashKeepsAttempts(): Promise<void> {
  const q = await startQueue();
  await q.send(...instant(100), 'stalls', 'a', 'b');
  await startStalling(q);
  q.cluster.crashClient('w');
  const seen = (await finishRest(q)).filter((each) => !each.startsWith('stalls'));
  deepStrictEqual(
    seen,
    ['a#1', 'b#1'],
    'rule prefetch-uses-no-attempts: a job that never started lost an attempt',
  );
  deepStrictEqual((await q.describe()).dead, 0);
}

/** Among a backlog of instant jobs, one kills each worker before any acknowledgement has left. */
export async function expectPrefetchedPoisonDies(attempts: number, brokers: 1 | 3): Promise<void> {
  const q = await startQueue({ attempts }, brokers);
  await q.send(...numbered(300));
  const handled = new Set<string>();
  const isDone = async () => {
    const { ready, inFlight, delayed } = await q.describe();
    return ready === 0 && inFlight === 0 && delayed === 0;
  };
  for (let crashes = 0; !(await isDone()); crashes++) {
    ok(
      crashes <= attempts + 2,
      'rule prefetch-uses-no-attempts: a prefetched job keeps killing workers',
    );
    const host = `w${crashes}`;
    const { client } = await connectWorker(q, host);
    void client.queue('mail').run((job) => {
      if (job.text() === '150') return hang(q.cluster.crashClient(host));
      return handled.add(job.text());
    });
    await q.until(async () => !q.cluster.clientHosts.includes(host) || isDone());
  }
  const dead = (await q.read('dead')).map((letter) => letter.text());
  deepStrictEqual([dead, handled.size], [['150'], 299]);
}

/** A worker gets one job from each of four partitions, all on their last attempt. The second kills it. */
export async function expectOtherPartitionsSurvive(brokers: 1 | 3): Promise<void> {
  const q = await startQueue({ attempts: 1 }, brokers);
  await q.run(q.client.admin.addPartitions('jobs', 4));
  await q.send(...instant(30));
  const { client } = await connectWorker(q, 'w');
  let started = 0;
  void client
    .queue('mail')
    .run((job) => job.text() === 'instant' || ++started < 2 || hang(q.cluster.crashClient('w')));
  await q.drained();
  await q.run(q.pause(1_500));
  await q.run(
    q.producer.sendBatch(
      numbered(4).map((value, partition) => ({ topic: 'jobs', partition, value })),
    ),
  );
  await q.until(() => started === 2);
  await finishRest(q);
  deepStrictEqual(
    (await q.describe()).dead,
    0,
    'rule prefetch-uses-no-attempts: a job died of a crash that it did not cause',
  );
}

/** Among instant jobs, every hundredth blocks the event loop for two seconds. */
export async function expectBlockingStopsPrefetch(): Promise<void> {
  const q = await startQueue({ lockMs: 30_000 });
  await q.send(...numbered(450).map((at) => (Number(at) % 100 === 50 ? 'blocks' : 'instant')));
  const { client, clock } = await connectWorker(q, 'w');
  const held: (number | undefined)[] = [];
  void client.queue('mail').run(async (job) => {
    if (job.text() === 'instant') return;
    clock.pause();
    await q.pause(2_000);
    held.push((await q.client.admin.describeQueue('mail')).inFlight);
    clock.resume();
  });
  await q.drained();
  ok((held[0] ?? 0) > 1, 'the worker prefetched');
  deepStrictEqual(
    held.slice(1),
    [1, 1, 1],
    'rule workers-return-waiting-jobs: a worker that blocks went on prefetching',
  );
}

/** A suspect runs before the backlog ends, although the only worker could always prefetch. */
export async function expectSuspectNotStarved(): Promise<void> {
  const q = await startQueue({ attempts: 2 });
  await q.send('suspect');
  await q.take((await connectWorker(q, 'w')).client.queue('mail'));
  await q.send(...instant(1_000));
  const seen: string[] = [];
  const { client, clock } = await connectWorker(q, 'other');
  void client
    .queue('mail', { prefetch: 20 })
    .run((job) => sleep(clock, 5).then(() => seen.push(job.text())));
  q.cluster.crashClient('w');
  await q.drained();
  ok(seen.indexOf('suspect') < 500, 'rule prefetch-uses-no-attempts: prefetch starved a suspect');
}

/** A busy worker's stream breaks while prefetched jobs are on their way. */
export async function expectLostPrefetchReturns(): Promise<void> {
  const q = await startQueue({ lockMs: 60_000 });
  await q.send(...numbered(100));
  const { rpc } = q.cluster;
  const runtime = q.cluster.clientRuntime('w');
  const asked = Promise.withResolvers<void>();
  let isStalled = false;
  const connector = tapWork(runtime.connector, (call) => {
    const request = call?.kind === 'receive' ? call.value : undefined;
    if (isStalled || request === undefined || request.prefetch !== request.maxRecords) return;
    isStalled = true;
    rpc.hold('host-1', 'w');
    asked.resolve();
  });
  const client = await q.run(openClient({ ...runtime, connector }, { brokers: q.addresses }));
  void client.queue('mail').run(() => sleep(runtime.clock, 1).then(() => isStalled && hang()));
  await q.run(asked.promise.then(() => q.pause(400)));
  ok(((await q.describe()).inFlight ?? 0) > 1, 'the broker has sent the jobs');
  rpc.disconnect('host-1', 'w');
  rpc.release('host-1', 'w');
  await q.run(q.pause(1_000));
  deepStrictEqual(
    (await q.describe()).inFlight,
    1,
    'rule workers-return-waiting-jobs: lost jobs wait for a busy worker',
  );
}

/**
 * Two writes overlap while the coordinator refuses them, so the later one may reach it first
 * (rule share-writes-stay-in-order).
 */
export async function expectOverlappingWritesKeepOrder(): Promise<void> {
  const q = await startQueue({ lockMs: 60_000 }, 3);
  const values = numbered(2_000);
  await q.run(
    q.producer.sendBatch(values.map((value) => ({ topic: 'jobs', partition: 0, value }))),
  );
  const jobs: Job[] = [];
  const { client } = await connectWorker(q, 'w');
  const received = client.queue('mail')[Symbol.asyncIterator]();
  while (jobs.length < values.length) jobs.push((await q.run(received.next())).value as Job);
  const queueId = q.cluster.image.queues.get('mail')?.queueId ?? '';
  const { leader: coordinator = 0 } = placementOf(q.cluster, queuesTopic, queueId);
  if ((await jobLeader(q)) === coordinator) await moveLeader(q);
  await q.run(q.pause(4_000));
  const shareLeader = () =>
    q.cluster.brokers
      .flatMap((node) => node.running?.broker?.shareLeaders() ?? [])
      .find(({ ref }) => ref.partition === 0);
  const before = shareLeader();
  q.cluster.node(coordinator)?.kill();
  // Each write finishes a block of its own, so that no later one repeats its change.
  const acks: Promise<unknown>[] = [];
  for (let block = 0; block < 4; block++) {
    acks.push(
      ...jobs
        .slice(256 * block, 256 * (block + 1))
        .filter((_, index) => index > 0)
        .map((job) => job.ack()),
    );
    await q.run(q.pause(10));
  }
  await q.run(Promise.all(acks));
  ok(shareLeader() === before, 'writes that arrive out of order do not end the session');
  q.cluster.node(coordinator)?.start();
  await q.until(() => q.cluster.isFullyReplicated);
  await moveLeader(q);
  await q.until(async () => (await q.describe()).ready !== undefined);
  const { inFlight } = await q.describe();
  deepStrictEqual(
    inFlight,
    values.length - acks.length,
    'rule share-writes-stay-in-order: a confirmed write was lost',
  );
}
