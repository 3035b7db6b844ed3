/** Scenarios in which our client's workers meet changes of leader, lost responses and crashes. */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { reclaimGraceMs } from '../../../proto/model/coordination/delivery.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { startQueue } from '../../client/queue/queue-cluster.ts';
import {
  connectWorker,
  jobLeader,
  label,
  moveLeader,
  numbered,
  type QueueFixture,
} from '../../client/queue/workers.ts';
import { acknowledgementOf, RawWorker } from '../cluster/queues/raw-worker.ts';
import type { SimNode } from '../cluster/sim-node.ts';

const oneAttempt = { attempts: 1, lockMs: 30_000 };

export const disruptions = {
  async 'a graceful rolling restart'(q) {
    for (const node of q.cluster.brokers) {
      const { starts } = node;
      node.restart();
      await q.until(() => node.starts > starts && q.cluster.isFullyReplicated);
      await q.run(q.pause(4_000));
    }
  },
  async 'a drain of each broker'({ client: { admin }, cluster, run, pause }) {
    for (const { id } of cluster.brokers) {
      await run(admin.drainBroker(id));
      await run(pause(1_000));
      await run(admin.drainBroker(id, { undo: true }));
    }
  },
  async 'a frozen leader'(q) {
    q.cluster.node(await jobLeader(q))?.pause();
  },
} satisfies Record<string, (q: QueueFixture) => Promise<void>>;

/** Nine long jobs each start once, although two workers have slots to spare. */
export async function expectOneStart(
  disruption: keyof typeof disruptions,
  jobMs: number,
): Promise<void> {
  const q = await startQueue({ attempts: 1, lockMs: '5m' }, 3);
  await q.send(...numbered(9));
  const started: string[] = [];
  let finished = 0;
  for (const host of ['w1', 'w2'])
    void (await connectWorker(q, host)).client.queue('mail').run(
      async (job) => {
        started.push(job.text());
        await sleep(q.clock, jobMs, job.signal);
        await job.ack();
        finished++;
      },
      { concurrency: 9 },
    );
  await q.until(() => started.length === 9);
  const endMs = q.clock.now() + jobMs;
  await disruptions[disruption](q);
  strictEqual(finished, 0);
  await q.run(q.pause(endMs - q.clock.now() + 500));
  deepStrictEqual([started.sort(), finished], [numbered(9), 9]);
}

/** A worker settles its jobs with the next leader, in each way, and releases the rest there. */
export async function expectVerdictsFollowLeader(): Promise<void> {
  const q = await startQueue(oneAttempt, 3);
  await q.run(
    q.producer.sendBatch(numbered(3).map((value) => ({ topic: 'jobs', partition: 0, value }))),
  );
  const closing = q.client.queue('mail');
  const [staged, postponed] = [await q.take(), await q.take(), await q.take(closing)];
  await moveLeader(q);
  await q.run(q.producer.transaction((tx) => tx.ack(staged.job)));
  await q.run(postponed.job.postpone('1h'));
  await q.run(closing.close({ timeoutMs: 0 }));
  await moveLeader(q);
  await q.until(async () => (await q.describe()).ready !== undefined);
  const { ready, inFlight, delayed, dead } = await q.describe();
  deepStrictEqual(
    { ready, inFlight, delayed, dead },
    { ready: 1, inFlight: 0, delayed: 1, dead: 0 },
  );
}

/** A job whose worker dies around a change of leader waits for the grace period, and keeps its attempt. */
export async function expectUnclaimedJobReturns(attempts: number): Promise<void> {
  const q = await startQueue({ attempts, lockMs: 30_000 }, 3);
  await q.send('held');
  await q.take((await connectWorker(q, 'w')).client.queue('mail'));
  q.cluster.crashClient('w');
  await moveLeader(q);
  const movedMs = q.clock.now();
  await q.send('free');
  const waits = new Map<string, number>();
  void q.client
    .queue('mail')
    .run((job) => waits.set(label(job), Math.round((q.clock.now() - movedMs) / reclaimGraceMs)));
  await q.until(() => waits.size === 2);
  deepStrictEqual(Object.fromEntries(waits), { 'free#1': 0, 'held#1': 1 });
}

/** A new leader takes a job's acknowledgement only from its holder, even if another knows the delivery. */
export async function expectOnlyHolderReclaims(): Promise<void> {
  const q = await startQueue(oneAttempt, 3);
  await q.send('held');
  const jobs = await q.run(q.client.admin.describeTopic('jobs'));
  const partition = { topicId: topicId(jobs.topicId), partition: partitionNumber(0) };
  const holder = new RawWorker(q.cluster, 'mail', 'holder', partition);
  holder.reclaims = true;
  const received = await q.run(holder.receive({ maxWaitMs: 5_000 }));
  const acks = received.map((job) => acknowledgementOf(job, 'accept'));
  strictEqual(acks.length, 1);
  await moveLeader(q);
  await q.until(async () => (await q.describe()).ready !== undefined);
  holder.findLeader();
  const refused = await q.run(holder.acknowledge(acks, undefined, 'other'));
  strictEqual(refused.length, 1, 'rule only-holder-reclaims: another worker reclaimed the job');
  deepStrictEqual(await q.run(holder.acknowledge(acks)), []);
}

/** A job whose response is lost is delivered again at once, and keeps its only attempt. */
export async function expectLostDeliveryReturns(): Promise<void> {
  const q = await startQueue(oneAttempt);
  const seen: string[] = [];
  void (await connectWorker(q, 'w')).client
    .queue('mail')
    .run((job) => sleep(q.clock, 5_000 * seen.push(label(job))), { concurrency: 3 });
  await q.send('running');
  await q.until(() => seen.length === 1);
  q.cluster.rpc.hold('host-1', 'w');
  await q.send('lost');
  await q.until(async () => (await q.describe()).inFlight === 2);
  q.cluster.rpc.disconnect('host-1', 'w');
  q.cluster.rpc.release('host-1', 'w');
  await q.run(q.pause(1_000));
  deepStrictEqual(seen, ['running#1', 'lost#1']);
}

/** Kills a broker at the moment when it has delivered a job, so that the response never reaches worker `w`. */
async function killInDelivery(q: QueueFixture, node: SimNode): Promise<void> {
  const hasDelivered = () =>
    node.running?.broker?.shareLeaders().some(({ share }) => share?.counters.delivered) === true;
  ok(await q.cluster.world.time.runUntil(hasDelivered, 30_000), 'the job is delivered');
  q.cluster.rpc.hold(`host-${node.id}`, 'w');
  q.cluster.rpc.disconnect(`host-${node.id}`, 'w');
  node.kill();
  q.cluster.rpc.release(`host-${node.id}`, 'w');
}

async function expectPromptStart(q: QueueFixture, seen: readonly string[]): Promise<void> {
  deepStrictEqual(seen, []);
  await q.until(() => q.cluster.isFullyReplicated);
  await q.run(q.pause(5_000));
  deepStrictEqual(seen, ['lost#1'], 'rule lost-deliveries-are-reported: the job is still held');
}

/** A delivery is lost between two outages, each of which fails more requests than a worker can report. */
export async function expectLossOutlastsRefusals(): Promise<void> {
  const q = await startQueue(oneAttempt);
  const [node] = q.cluster.brokers;
  ok(node);
  const seen: string[] = [];
  void (await connectWorker(q, 'w')).client.queue('mail').run((job) => seen.push(label(job)));
  await q.run(q.producer.send({ topic: 'jobs', value: 'lost', deliverAt: q.clock.wall() + 4_000 }));
  await q.run(q.pause(2_000));
  node.kill();
  await q.run(q.pause(5_000));
  node.start();
  await killInDelivery(q, node);
  await q.run(q.pause(2_000));
  node.start();
  await expectPromptStart(q, seen);
}

/** A lost delivery is reported to a leader that cannot load its state, because the coordinator is down. */
export async function expectLossOutlastsFailedLoad(): Promise<void> {
  const q = await startQueue({}, 3);
  const { admin } = q.client;
  const [leader, ...others] = q.cluster.brokers;
  ok(leader);
  await q.run(admin.createTopic({ name: 'single', assignment: [[leader.id]] }));
  await q.run(admin.createQueue({ name: 'single', topics: ['single'], ...oneAttempt }));
  const seen: string[] = [];
  void (await connectWorker(q, 'w')).client.queue('single').run((job) => seen.push(label(job)));
  await q.run(q.pause(2_000));
  q.producer.send({ topic: 'single', value: 'lost' }).catch(() => undefined);
  await killInDelivery(q, leader);
  for (const node of others) node.kill();
  leader.start();
  await q.run(q.pause(12_000));
  for (const node of others) node.start();
  await expectPromptStart(q, seen);
}

/** Of 50 jobs in 12 partitions, only the one that kills workers dies, and the others run in parallel. */
export async function expectPoisonDiesAlone(attempts: number): Promise<void> {
  const q = await startQueue({ attempts });
  await q.run(q.client.admin.addPartitions('jobs', 12));
  await q.run(
    q.producer.sendBatch(
      numbered(50).map((value, index) => ({ topic: 'jobs', partition: index % 12, value })),
    ),
  );
  await q.run(q.pause(1_500));
  const startMs = q.clock.now();
  const finished = new Map<unknown, number>();
  const isDone = async () => {
    const { dead = 0 } = await q.describe();
    return finished.size + dead >= 50;
  };
  for (let crashes = 0; !(await isDone()); crashes++) {
    ok(crashes <= 8, 'each crash halves the suspects');
    const host = `w${crashes}`;
    const { client, clock } = await connectWorker(q, host);
    void client.queue('mail').run(
      async (job) => {
        const isPoison = job.text() === '17';
        await sleep(clock, isPoison ? 200 : 2_000);
        if (isPoison) q.cluster.crashClient(host);
        await sleep(clock, 1);
        finished.set(job.text(), job.attempt);
      },
      { concurrency: 50 },
    );
    await q.until(async () => !q.cluster.clientHosts.includes(host) || isDone());
  }
  deepStrictEqual(
    (await q.read('dead')).map((letter) => letter.text()),
    ['17'],
  );
  ok(Math.max(...finished.values()) <= 3, 'narrowing uses no attempts of the others');
  ok(q.clock.now() - startMs < 40_000, 'it takes far less than one job after another');
}
