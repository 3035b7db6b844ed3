/** Scenarios in which no replica has some records of a coordinator. They run as tests, and against mutants. */
import { deepStrictEqual, ok, rejects } from 'node:assert';
import { type Client } from '../../../client/index.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { queuesTopic } from '../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';
import { numbered, type QueueFixture } from '../../client/queue/workers.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import {
  deleteFile,
  filesIn,
  overwrite,
  type StoredBatch,
  storedBatches,
} from '../damage/log-files.ts';

type Selection = (batches: StoredBatch[]) => StoredBatch[];

const rule = 'rule lost-progress-skips-no-job';

/** Locates the partition of an internal topic that stores a key. */
export function coordinatorOf({ cluster }: QueueFixture, topic: string, key: string) {
  const image = topicNamed(cluster.image, topic);
  ok(image, `${topic} exists`);
  const partition = internalPartition(key, image.partitions.size);
  return { target: { topic, partition }, folder: `/data/logs/${image.topicId}-${partition}` };
}

function queueCoordinatorOf(q: QueueFixture) {
  return coordinatorOf(q, queuesTopic, q.cluster.image.queues.get('mail')?.queueId ?? '');
}

/** Stops every running broker cleanly, changes its disk, and starts it again. */
export async function whileStopped(
  q: QueueFixture,
  change: (node: SimNode) => void,
): Promise<void> {
  const brokers = q.cluster.brokers.filter(({ running }) => running !== undefined);
  await q.run(q.pause(1_500));
  await q.run(Promise.all(brokers.map(async (node) => node.running?.stop())));
  for (const node of brokers) {
    node.kill();
    change(node);
    node.start();
  }
  await q.run(q.pause(8_000));
}

/** Overwrites the last byte of the selected batches on every replica. */
export function damage(q: QueueFixture, folder: string, select: Selection): Promise<void> {
  return whileStopped(q, ({ disk }) => {
    const batches = select(storedBatches(disk, folder));
    ok(batches.length > 0, 'a batch is selected');
    for (const { path, header } of batches)
      overwrite(disk, path, header.at + header.byteLength - 1, Buffer.of(0x55));
  });
}

/** Runs a worker for a while, and returns the jobs that it got, in numeric order. */
export async function work(q: QueueFixture, queue = 'mail'): Promise<string[]> {
  const ran: string[] = [];
  const worker = q.client.queue(queue);
  const running = worker.run((job) => void ran.push(job.text()));
  await q.run(q.pause(4_000));
  await q.run(Promise.all([worker.close(), running]));
  return ran.sort((a, b) => Number(a) - Number(b));
}

/** A queue with `from: 'latest'` that has finished jobs 0 to 4, and has 5 to 9 waiting, in partition 0. */
export async function startWithBacklog(brokers: 1 | 3 = 1) {
  // One coordinator, so that a queue which is created later shares it.
  const coordinators = { partitions: 1, segmentBytes: 1024 * 1024 };
  const q = await startQueue({ from: 'latest' }, brokers, { coordinators });
  const add = (value: string) => q.run(q.producer.send({ topic: 'jobs', partition: 0, value }));
  const values = numbered(10);
  for (const value of values.slice(0, 5)) await add(value);
  deepStrictEqual(await work(q), values.slice(0, 5));
  for (const value of values.slice(5)) {
    await add(value);
    await q.run(q.pause(200));
  }
  return { q, values, add, ...queueCoordinatorOf(q) };
}

/** Follows the last resort in health's advice: the log is moved away, and an unclean election accepts that. */
export async function discardPartition(
  q: QueueFixture,
  { target, folder }: ReturnType<typeof coordinatorOf>,
): Promise<void> {
  await whileStopped(q, ({ disk }) => {
    for (const path of filesIn(disk, folder, /./)) deleteFile(disk, path);
  });
  await q.run(q.client.admin.electLeader(target, { unclean: true }));
  await q.run(q.pause(2_000));
}

export function repair(
  q: QueueFixture,
  target: Parameters<Client['admin']['repairCoordinator']>[0],
) {
  return q.run(q.client.admin.repairCoordinator(target, { acceptLoss: true }));
}

/** A queue whose coordinator's partition was discarded reads its topic in full. */
export async function expectDiscardedQueueRestarts(): Promise<void> {
  const { q, values, ...coordinator } = await startWithBacklog();
  await discardPartition(q, coordinator);
  deepStrictEqual(await work(q), values, `${rule}: the queue did not go back to the start`);
}

export const damages = {
  'a state that later ones have replaced': {
    select: (batches) => batches.slice(2, 3),
    firstJob: 5,
    consequences: ['No queue loses progress here, so none needs a reset.'],
  },
  'the latest state of a block': {
    select: (batches) => batches.slice(-1),
    firstJob: 5,
    consequences: ['Queue "mail" runs every job of jobs/0 again from offset 5.'],
  },
  'every state': {
    select: (batches) => batches,
    firstJob: 0,
    consequences: ['Queue "mail" runs every job of jobs/0 again from the start of the log.'],
  },
} satisfies Record<string, { select: Selection; firstJob: number; consequences: string[] }>;

/** A repair skips the damage, runs again only what it has announced, and leaves a healthy cluster. */
export async function expectRepairSkipsNoJob(kind: keyof typeof damages): Promise<void> {
  const { select, firstJob, consequences } = damages[kind];
  const { q, values, target, folder } = await startWithBacklog();
  await damage(q, folder, select);
  const preview = await q.run(q.client.admin.repairCoordinator(target));
  await repair(q, target);
  deepStrictEqual(await work(q), values.slice(firstJob), `${rule}: other jobs ran`);
  deepStrictEqual(preview.consequences.slice(1), consequences);
  deepStrictEqual((await q.run(q.client.admin.health())).problems, []);
}

/** A head that was written after the damage does not vouch for a block whose latest version is lost. */
export async function expectStaleBlockSkipsNoJob(): Promise<void> {
  const { q, values, target, folder } = await startWithBacklog();
  const [node] = q.cluster.brokers;
  ok(node);
  await q.run(q.pause(20_000));
  const lastBlock = storedBatches(node.disk, folder).length - 1;
  // Listing jobs stores the head again, without any block.
  await q.run(q.client.admin.listJobs('mail', { state: 'waiting' }));
  await damage(q, folder, (batches) => batches.slice(lastBlock, lastBlock + 1));
  await repair(q, target);
  deepStrictEqual(await work(q), values.slice(5), `${rule}: a job of the lost block was skipped`);
}

/** Damage is not skipped while a replica that may have the records is down. */
export async function expectRepairWaitsForReplica(): Promise<void> {
  const { q, values, target, folder } = await startWithBacklog(3);
  const intact = q.cluster.brokers[2];
  ok(intact);
  await q.run(q.pause(1_500));
  intact.kill();
  await damage(q, folder, (batches) => batches.slice(2, 3));
  await rejects(
    repair(q, target),
    /a replica that may have offsets? .* does not respond/,
    'rule skip-only-lost-state: records were discarded that a replica still has',
  );
  intact.start();
  await q.until(async () => (await q.run(q.client.admin.health())).status === 'healthy');
  deepStrictEqual(await work(q), values.slice(5));
}
