/** Writes and checks a queue with a job in every stored state. The checks must hold however old the capture is. */

import { expect } from 'vitest';
import { type Client, connect, type Job } from '../../../client/index.ts';
import { stageAck } from '../../../client/queue/job.ts';
import { deadLetterHeaderPrefix } from '../../../proto/model/coordination/delivery.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { createNode } from './capture-node.ts';

const name = 'golden-queue';
const topic = 'golden-jobs';
const deadLetter = 'golden-dead';
const transactionalId = 'golden-worker';
const layout = { partitions: 1, replicationFactor: 1, config: { 'retention.ms': '-1' } } as const;

/** Populates the directory, and kills the node while a worker and a transaction are active. */
export async function writeQueueNode(directory: string): Promise<void> {
  const node = await createNode(directory);
  node.start();
  try {
    await node.ready();
    await using client = await connect({ brokers: [node.grpc] });
    await writeQueueState(client);
    await node.kill('SIGKILL');
  } finally {
    await node.kill('SIGKILL');
  }
}

async function writeQueueState(client: Client): Promise<void> {
  const { admin } = client;
  for (const each of [topic, deadLetter]) await admin.createTopic({ name: each, ...layout });
  await admin.createQueue({ name: 'deleted', topics: [topic] });
  await admin.deleteQueue('deleted');
  await admin.createQueue({
    name,
    topics: [topic],
    order: 'key',
    retry: { initialDelayMs: 0 },
    deadLetter,
  });
  // Without the topic, a rejected job keeps waiting for its dead letter.
  await admin.deleteTopic(deadLetter);
  await client
    .producer()
    .sendBatch([
      { topic, key: 'ordered', value: 'delayed', deliverAt: Date.UTC(2200, 0) },
      { topic, key: 'ordered', value: 'blocked' },
      ...['accepted', 'rejected', 'retried', 'staged'].map((value) => ({ topic, value })),
    ]);
  const [accepted, rejected, retried, staged] = await takeJobs(client, 4);
  await Promise.all([accepted?.ack(), rejected?.reject('no such user'), retried?.retry()]);
  const acceptIn = staged && stageAck(staged);
  await new Promise((resolve, reject) => {
    client
      .producer({ transactionalId })
      .transaction((tx) =>
        tx.stage({
          async send(transaction) {
            resolve(await acceptIn?.(transaction));
            await new Promise(() => {});
          },
        }),
      )
      .catch(reject);
  });
}

/** Checks a node that has recovered from what `writeQueueNode` wrote. */
export async function expectQueueState(client: Client): Promise<void> {
  const { admin } = client;
  expect(await admin.listQueues()).toMatchObject([
    { name, settings: { order: 'key', deadLetter } },
  ]);
  await admin.createTopic({ name: deadLetter, ...layout });
  expect(await admin.describeQueue(name)).toMatchObject({ workers: [{}], delayed: 1 });
  // This aborts the open transaction. The first job waits only if its key still has the stored hash.
  await client.producer({ transactionalId }).transaction((tx) =>
    tx.sendBatch([
      { topic, key: 'ordered', value: 'blocked too' },
      { topic, value: 'new' },
    ]),
  );
  const jobs = await takeJobs(client, 3);
  await Promise.all(jobs.map((job) => job.ack()));
  expect(Object.fromEntries(jobs.map((job) => [job.text(), job.attempt]))).toEqual({
    retried: 2,
    staged: 2,
    new: 1,
  });
  for await (const letter of client.reader({ topic: deadLetter, from: 'earliest', follow: true })) {
    expect(String(letter.header(`${deadLetterHeaderPrefix}error`))).toBe('no such user');
    break;
  }
}

/** The worker stays open until the client closes. */
async function takeJobs(client: Client, count: number): Promise<Job[]> {
  const iterator = client.queue(name)[Symbol.asyncIterator]();
  const jobs: Job[] = [];
  while (jobs.length < count) {
    const step = await iterator.next();
    invariant(step.done !== true, 'the worker is open');
    jobs.push(step.value);
  }
  return jobs;
}
