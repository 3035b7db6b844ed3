/**
 * Scenarios for an operator's control of a queue: pause, rate, cancel and redrive
 * (rules paused-queue-delivers-nothing, queue-rate-holds, cancellation-finishes-job and
 * redrive-at-most-once).
 */
import { deepStrictEqual, ok, rejects } from 'node:assert';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';

type Queue = Awaited<ReturnType<typeof startQueue>>;

/** Starts a worker that accepts everything, and returns the values that it has received. */
export function collect({ client }: Queue, queue = 'mail'): string[] {
  const values: string[] = [];
  void client.queue(queue).run((job) => void values.push(job.text()), { concurrency: 50 });
  return values;
}

/** Rejects every job of `mail`, and waits for the dead letters. */
export async function rejectAll(q: Queue): Promise<void> {
  const worker = q.client.queue('mail');
  void worker.run((job) => job.reject(new Error('bounced')));
  await q.drained();
  await q.run(worker.close());
}

function leaderOf({ cluster }: Queue, partition: number) {
  const state = topicNamed(cluster.image, 'jobs')?.partitions.get(partitionNumber(partition));
  const node = cluster.node(state?.leader ?? 0);
  ok(node !== undefined);
  return node;
}

/** Pauses a queue while one leader's metadata is late, and then kills a leader. */
export async function expectPauseHolds(): Promise<void> {
  const q = await startQueue({}, 3);
  const values = collect(q);
  await q.run(q.pause(1_000));
  const { cluster, client } = q;
  const late = cluster.brokers.find(
    (_, index) => cluster.addresses[index] !== client.context.metadata.address,
  );
  ok(late !== undefined && cluster.activeController !== undefined);
  cluster.world.network.setDelay(cluster.activeController.id, late.id, {
    latencyMs: 200,
    jitterMs: 0,
  });
  await q.run(q.client.admin.pauseQueue('mail'));
  await q.send('a', 'b', 'c');
  await q.run(q.pause(1_000));
  leaderOf(q, 0).kill();
  await q.run(q.pause(4_000));
  deepStrictEqual(values, [], 'rule paused-queue-delivers-nothing: a paused queue delivered jobs');
  await q.run(q.client.admin.resumeQueue('mail'));
  await q.until(() => values.length === 3);
}

/** Counts the deliveries of three partitions at 10 a second, while one keeps changing its leader. */
export async function expectRateHolds(): Promise<void> {
  const q = await startQueue({}, 3);
  await q.send(...Array.from({ length: 300 }, String));
  const startMs = q.clock.now();
  await q.run(q.client.admin.alterQueue('mail', { rate: { limit: 600, intervalMs: 60_000 } }));
  const values = collect(q);
  for (const { id } of q.cluster.brokers) {
    await q.run(q.client.admin.electLeader({ topic: 'jobs', partition: 0 }, { leader: id }));
    await q.run(q.pause(1_500));
  }
  const turns = Math.ceil((q.clock.now() - startMs) / 100);
  ok(
    values.length <= turns,
    `rule queue-rate-holds: ${values.length} jobs were delivered in ${turns} turns`,
  );
  ok(values.length > 0.8 * turns, `only ${values.length} jobs were delivered in ${turns} turns`);
}

/** Cancels the middle job of a key, and then two more just before the node loses power. */
export async function expectCancelHolds(): Promise<void> {
  const q = await startQueue({ order: 'key' });
  const { admin } = q.client;
  const deliverAt = q.clock.wall() + 3_600_000;
  const jobs = [{ value: 'a', deliverAt }, ...['b', 'c', 'd', 'e'].map((value) => ({ value }))];
  await q.run(q.producer.sendBatch(jobs.map((job) => ({ ...job, topic: 'jobs', key: 'k' }))));
  const values = collect(q);
  await q.run(admin.cancelJob('mail', 'jobs/0@1'));
  await q.run(q.pause(1_000));
  deepStrictEqual(
    values,
    [],
    'rule cancellation-finishes-job: a cancellation let a job overtake another of its key',
  );
  const node = leaderOf(q, 0);
  // An early confirmation would leave the second change waiting behind the first one's slow write.
  node.slowDown(100);
  await q.run(admin.cancelJob('mail', 'jobs/0@3'));
  await q.run(admin.cancelJob('mail', 'jobs/0@4').then(() => node.losePower()));
  node.slowDown(0);
  node.start();
  await q.run(admin.retryJob('mail', 'jobs/0@0'));
  await q.drained();
  deepStrictEqual(
    values,
    ['a', 'c'],
    'rule cancellation-finishes-job: a cancelled job was delivered',
  );
}

/** Retries, cancels and redrives the dead jobs of one queue, beside another queue on the same topic. */
export async function expectRedriveRunsOnce(): Promise<void> {
  const q = await startQueue({}, 1, { settings: { 'offsets-retention-ms': '1000' } });
  const { admin } = q.client;
  // Without delays or key order, a queue has no other reason to read headers.
  await q.run(admin.createQueue({ name: 'audit', topics: ['jobs'], delays: false }));
  const audited = collect(q, 'audit');
  await q.send('a', 'b', 'c');
  await rejectAll(q);
  await q.run(
    Promise.all([admin.retryJob('mail', 'dead/0@1'), admin.cancelJob('mail', 'dead/0@2')]),
  );
  await rejectAll(q);
  await q.run(q.pause(4_000));
  const values = collect(q);
  await q.run(admin.redriveQueue('mail'));
  await q.run(admin.redriveQueue('mail'));
  await q.drained();
  deepStrictEqual(
    values,
    ['a', 'b'],
    'rule redrive-at-most-once: a settled dead letter was redriven',
  );
  deepStrictEqual(
    audited,
    ['a', 'b', 'c'],
    "rule redrive-at-most-once: a queue ran another queue's dead job",
  );
  await rejects(q.run(admin.retryJob('mail', 'dead/0@1')), { code: 'RECORD_FINISHED' });
}
