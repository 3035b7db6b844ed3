/** Scenarios in which a queue's settings change while it has a backlog. They run as tests, and against mutants. */
import { deepStrictEqual, ok, rejects, strictEqual } from 'node:assert';
import type { Job } from '../../../client/index.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';
import { jobLeader, moveLeader, type QueueFixture } from '../../client/queue/workers.ts';

const rule = 'rule settings-apply-to-waiting-jobs';
const patient = { lockMs: 30_000 };

/** What happens between a change and the next delivery. */
export const interludes = {
  nothing: () => Promise.resolve(),
  async 'a change of leader'(q) {
    const former = await jobLeader(q);
    await moveLeader(q);
    await q.until(async () => (await jobLeader(q)) !== former);
  },
  async 'a crash of the leader'(q) {
    const leader = q.cluster.node(await jobLeader(q));
    leader?.kill();
    await q.run(q.pause(1_500));
    leader?.start();
    await q.until(() => q.cluster.isFullyReplicated);
  },
} satisfies Record<string, (q: QueueFixture) => Promise<void>>;
export type Interlude = keyof typeof interludes;

function start(config: Parameters<typeof startQueue>[0], interlude: Interlude = 'nothing') {
  return startQueue({ ...patient, ...config }, interlude === 'nothing' ? 1 : 3);
}

/** Adds jobs to partition 0, and waits until the queue has scanned them. */
async function add(
  q: QueueFixture,
  jobs: readonly { value: string; key?: string; deliverAt?: number }[],
): Promise<void> {
  await q.run(q.producer.sendBatch(jobs.map((job) => ({ topic: 'jobs', partition: 0, ...job }))));
  await q.run(q.pause(1_500));
}

/** Starts a worker that takes every job it can get, and leaves it to the caller to settle them. */
function holdJobs(q: QueueFixture) {
  const held = new Map<string, Job>();
  const started: string[] = [];
  void (async () => {
    for await (const job of q.client.queue('mail', { prefetch: 0 })) {
      held.set(job.text(), job);
      started.push(job.text());
    }
  })();
  const job = (value: string): Job => {
    const found = held.get(value);
    ok(found, `job ${value} has started`);
    return found;
  };
  return {
    ack: (value: string) => q.run(job(value).ack()),
    retry: (value: string, afterMs = 0) => q.run(job(value).retry({ afterMs })),
    /** Checks which jobs have started since the last call. */
    async expectStarted(values: readonly string[], waitMs = 2_000): Promise<void> {
      await q.run(q.pause(waitMs));
      deepStrictEqual(
        started.splice(0).sort(),
        values,
        `${rule}: other jobs than [${values.join()}] started`,
      );
    },
  };
}

/** Jobs from before and after the change run one at a time and in order, within each key. */
export async function expectBacklogInKeyOrder(interlude: Interlude): Promise<void> {
  const q = await start({}, interlude);
  const [keys, count] = [4, 300];
  const jobs = (from: number) =>
    Array.from({ length: count }, (_, at) => ({ key: `k${at % keys}`, value: `${from + at}` }));
  await add(q, jobs(0));
  await q.run(q.client.admin.alterQueue('mail', { order: 'key' }));
  await add(q, jobs(count));
  await interludes[interlude](q);
  const finished = new Set<number>();
  const overtakers: number[] = [];
  void q.client.queue('mail').run(
    async (job) => {
      const number = Number(job.text());
      if (number >= keys && !finished.has(number - keys)) overtakers.push(number);
      await q.pause(2 + (number % 7));
      finished.add(number);
    },
    { concurrency: 16 },
  );
  await q.until(() => finished.size === 2 * count);
  deepStrictEqual(overtakers, [], `${rule}: jobs overtook an earlier one of their key`);
}

/** A backlog that takes several state writes to revise holds back its keys, under this leader and the next. */
export async function expectLargeBacklogInKeyOrder(): Promise<void> {
  const q = await start({ delays: true }, 'a change of leader');
  const deliverAt = q.clock.wall() + 3_600_000;
  const count = 20_000;
  await add(
    q,
    Array.from({ length: count }, (_, at) => ({ key: `k${at}`, value: '', deliverAt })),
  );
  await q.until(async () => (await q.describe()).delayed === count);
  await q.run(q.client.admin.alterQueue('mail', { order: 'key' }));
  const worker = holdJobs(q);
  for (const interlude of ['nothing', 'a change of leader'] as const) {
    await interludes[interlude](q);
    await add(
      q,
      ['k0', `k${count - 1}`, interlude].map((key) => ({ key, value: key })),
    );
    await worker.expectStarted([interlude]);
  }
}

/** Workers keep the jobs that they hold. Later jobs wait for all of them, and a retry waits its turn. */
export async function expectHeldJobsJoinOrder(interlude: Interlude): Promise<void> {
  const q = await start({}, interlude);
  const jobs = (values: string) => Array.from(values, (value) => ({ key: 'k', value }));
  await add(q, jobs('abcd'));
  const worker = holdJobs(q);
  await worker.expectStarted(['a', 'b', 'c', 'd']);
  await q.run(q.client.admin.alterQueue('mail', { order: 'key' }));
  await add(q, jobs('e'));
  await interludes[interlude](q);
  await worker.ack('d');
  await worker.retry('c');
  await worker.expectStarted([]);
  await worker.ack('a');
  await worker.expectStarted([]);
  await worker.ack('b');
  await worker.expectStarted(['c']);
  await worker.ack('c');
  await worker.expectStarted(['e']);
}

/** Neither a waiting job nor the retry of a running one starts before its time. */
export async function expectBacklogDelayed(interlude: Interlude): Promise<void> {
  const q = await start({ delays: false }, interlude);
  const deliverAt = q.clock.wall() + 25_000;
  await add(q, [{ value: 'running', deliverAt }]);
  const worker = holdJobs(q);
  await worker.expectStarted(['running']);
  await q.run(q.client.admin.pauseQueue('mail'));
  await add(q, [{ value: 'waiting', deliverAt }, { value: 'prompt' }]);
  await q.run(q.client.admin.alterQueue('mail', { delays: true }));
  await interludes[interlude](q);
  await worker.retry('running');
  await q.run(q.client.admin.resumeQueue('mail'));
  await worker.expectStarted(['prompt'], deliverAt - q.clock.wall() - 100);
  await worker.expectStarted(['running', 'waiting']);
}

/** Jobs stop waiting for their key and their delay, but not for their backoff. */
export async function expectBacklogReleased(): Promise<void> {
  const q = await start({ order: 'key', delays: true });
  await add(q, [
    { value: 'first', key: 'k' },
    { value: 'second', key: 'k' },
    { value: 'failing' },
    { value: 'delayed', deliverAt: q.clock.wall() + 3_600_000 },
  ]);
  const worker = holdJobs(q);
  await worker.expectStarted(['failing', 'first']);
  await worker.retry('failing', 3_600_000);
  await q.run(q.client.admin.alterQueue('mail', { order: 'none' }));
  await worker.expectStarted(['second']);
  await q.run(q.client.admin.alterQueue('mail', { delays: false }));
  await worker.expectStarted(['delayed']);
}

/** A delay that an operator has ended does not return with a change of another setting. */
export async function expectEndedDelayStaysEnded(): Promise<void> {
  const q = await start({ delays: true });
  await add(q, [{ value: 'hurried', key: 'k', deliverAt: q.clock.wall() + 3_600_000 }]);
  await q.run(q.client.admin.retryJob('mail', { topic: 'jobs', partition: 0, offset: 0n }));
  await q.run(q.client.admin.alterQueue('mail', { order: 'key' }));
  await holdJobs(q).expectStarted(['hurried']);
}

/** A job that was scanned under `read_uncommitted` waits for the end of its transaction. */
export async function expectOpenTransactionHeldBack(outcome: 'commit' | 'abort'): Promise<void> {
  const isolation = (level: 'read_committed' | 'read_uncommitted') =>
    ({ config: { 'share.isolation.level': level } }) as const;
  const q = await start(isolation('read_uncommitted'));
  await add(q, [{ value: 'plain' }]);
  const end = Promise.withResolvers<void>();
  const ended = q.producer
    .transaction(async (tx) => {
      await tx.send({ topic: 'jobs', value: 'transactional' });
      await end.promise;
    })
    .catch(() => undefined);
  await q.until(async () => (await q.describe()).ready === 2);
  await q.run(q.pause(500));
  await q.run(q.client.admin.alterQueue('mail', isolation('read_committed')));
  const worker = holdJobs(q);
  await worker.expectStarted(['plain']);
  if (outcome === 'commit') end.resolve();
  else end.reject(new Error('aborted on purpose'));
  await q.run(ended);
  await worker.expectStarted(outcome === 'commit' ? ['transactional'] : []);
  await worker.ack('plain');
  if (outcome === 'commit') await worker.ack('transactional');
  await q.drained();
}

/** A topic gets more partitions only once its ordered queue has finished every job. */
export async function expectPartitionsWaitForBacklog(): Promise<void> {
  const q = await start({ order: 'key' });
  const { admin } = q.client;
  await add(q, [{ value: 'waiting', key: 'k' }]);
  await rejects(
    q.run(admin.addPartitions('jobs', 2)),
    /queue "mail" runs its jobs in key order and has unfinished ones in partition 0/,
    `${rule}: partitions were added under a backlog`,
  );
  await q.run(admin.addPartitions('results', 2));
  await q.run((await q.take()).job.ack());
  await q.run(admin.addPartitions('jobs', 2));
  strictEqual((await q.run(admin.describeTopic('jobs'))).partitions.length, 2);
}
