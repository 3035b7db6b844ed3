/**
 * Shows the benefit and the cost of follower reads. With each node's bandwidth capped, three
 * replicas serve more than one. It then measures how stale each replica is, with and without a slow
 * follower.
 */

import { type Client, Session } from '../../../client/index.ts';
import type { TopicPartition } from '../../../proto/model/ids.ts';
import { percentile } from '../../lib/report/figures.ts';
import { waitForLeader } from '../../testing/cluster-view.ts';
import { formatCount, formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import type { Stage } from './harness/stage.ts';

const bytesPerSecond = 500_000;
const bulkValueBytes = 10_000;
const bulkRecords = 600;
const measureMs = 2_000;
const settleMs = 500;
const watchMs = 1_500;
/** Records older than this when they are read count as stale. */
const freshMs = 400;

export const lagLesson: Lesson = {
  takeaway:
    'More replicas serve more reads, but followers can be stale. Monitor their lag, and choose a read level that matches the freshness you need.',
  async play(stage) {
    const cluster = await stage.cluster({
      controllers: 1,
      network: { links: [{ between: ['client', 'nodes'] }] },
    });
    await cluster.createTopic({ 'replica.lag.time.max.ms': '1000' });
    const leader = (await cluster.leader()).id;
    await measureThroughput(stage, cluster, leader);
    await measureStaleness(stage, cluster, leader);
  },
};

async function measureThroughput(
  { story, claims, recording }: Stage,
  cluster: LessonCluster,
  leader: number,
): Promise<void> {
  const { client, processes } = cluster;
  const bulk = { topic: 'bulk', partition: 0 };
  await client.admin.createTopic({
    name: bulk.topic,
    assignment: [[leader, ...cluster.othersThan(leader)]],
    config: { flush: 'os' },
  });
  await waitForLeader(client, bulk, 3);
  cluster.recorder.focus({ 'bulk/0': '' });
  const producer = cluster.producer({ targetBatchBytes: 32_000 });
  const value = Buffer.alloc(bulkValueBytes, 'x');
  await Promise.all(Array.from({ length: bulkRecords }, () => producer.send({ ...bulk, value })));
  story.chapter(
    `${(bulkRecords * bulkValueBytes) / 1e6} MB are written. Three readers read them, with each node limited to ${formatCount(bytesPerSecond / 1e3)} KB/s.`,
  );
  processes.network.slow('nodes', 'client', bytesPerSecond);
  await processes.network.sync();
  const nodes = cluster.brokers.map(({ id }) => id);
  const leaderRate = await readRate(
    client,
    bulk,
    nodes.map(() => leader),
  );
  story.step(`Reading from the leader, they get ${formatCount(leaderRate / 1e3)} KB/s in total.`);
  const spreadRate = await readRate(client, bulk, nodes);
  story.step(`Reading from one replica each, they get ${formatCount(spreadRate / 1e3)} KB/s.`);
  processes.network.healAll();
  recording.bars('Total throughput of three readers', 'KB/s', [
    { label: 'all from the leader', value: leaderRate / 1e3 },
    { label: 'one from each replica', value: spreadRate / 1e3 },
  ]);
  claims.between(
    'Three replicas served reads {} times as fast as one.',
    spreadRate / Math.max(1, leaderRate),
    [1.8, 4.5],
  );
}

/** Runs one reader per entry of `nodes` and returns their total bytes per second. */
async function readRate(
  client: Client,
  target: TopicPartition,
  nodes: readonly number[],
): Promise<number> {
  const startMs = performance.now();
  const stop = AbortSignal.timeout(measureMs);
  let bytes = 0;
  await Promise.all(
    nodes.map(async (node) => {
      const reader = client.reader({
        ...target,
        readFrom: node,
        level: 'any',
        session: new Session(),
        maxPrefetchBytes: 64_000,
      });
      stop.addEventListener('abort', () => void reader.close(), { once: true });
      for await (const { value } of reader) bytes += value?.length ?? 0;
    }),
  );
  return (bytes * 1_000) / (performance.now() - startMs);
}

async function measureStaleness(
  stage: Stage,
  cluster: LessonCluster,
  leader: number,
): Promise<void> {
  const { story, claims, recording } = stage;
  const { client, target, faults } = cluster;
  cluster.recorder.focus({ 'orders/0': '' });
  const [slow = 0, other = 0] = cluster.othersThan(leader);
  const plot = recording.plot('Age of a record when it is read', 'ms');
  const meter = new AgeMeter(
    client,
    target,
    cluster.brokers.map(({ id }) => id),
    (node, ms) => plot(`node ${node}${node === leader ? ', leader' : ''}`, ms),
  );
  stage.onClose(() => meter.close());
  const agesFor = async (ms: number): Promise<(node: number) => number> => {
    meter.take();
    await new Promise((resolve) => setTimeout(resolve, ms));
    const ages = meter.take();
    return (node) => percentile(ages.get(node) ?? [], 50);
  };
  const report = (age: (node: number) => number): void => {
    for (const node of [leader, other, slow])
      story.observe(
        `On node ${node}${node === leader ? ', the leader' : ''}, the median record is ${formatMs(age(node))} old when it is read.`,
      );
  };
  story.chapter(
    'A record is written every 20 ms. A reader on each replica measures its age on arrival.',
  );
  await agesFor(settleMs);
  const healthy = await agesFor(watchMs);
  report(healthy);
  story.explain(
    'Reads stop at the high watermark, so even readers on the leader wait for the ISR. A follower learns the high watermark from the leader’s next message.',
  );
  story.chapter('One follower can no longer keep up with the 25 KB/s that are written.');
  faults.throttle(leader, slow, 10_000);
  await waitForLeader(client, target, 2);
  await agesFor(settleMs);
  const slowed = await agesFor(watchMs);
  report(slowed);
  story.explain(
    'Outside the ISR, the slow follower no longer delays the others. It still serves readers that accept stale data; a session that has seen newer records is sent to another replica.',
  );
  story.chapter('The follower catches up.');
  faults.healNetwork();
  await waitForLeader(client, target, 3);
  await agesFor(settleMs);
  const healed = await agesFor(watchMs);
  report(healed);
  claims.atMost(
    'On a healthy follower, the median record was {} ms old when read.',
    healthy(slow),
    freshMs,
  );
  claims.atLeast('Throttling raised the median age to {} ms.', slowed(slow), freshMs);
  claims.atMost('On the other follower, it stayed at {} ms.', slowed(other), freshMs);
  claims.atMost('After the follower caught up, it fell to {} ms.', healed(slow), freshMs);
}

const sendIntervalMs = 20;
const timestampValueBytes = 500;

/** Measures end-to-end latency per replica, by writing timestamps and reading them from each. */
class AgeMeter {
  readonly #ages = new Map<number, number[]>();
  readonly #stop = new AbortController();
  readonly #ended: Promise<unknown>;

  constructor(
    client: Client,
    target: TopicPartition,
    nodes: readonly number[],
    onAge: (node: number, ms: number) => void,
  ) {
    this.#ended = Promise.all([
      this.#write(client, target),
      ...nodes.map((node) => this.#read(client, target, { node, onAge })),
    ]);
  }

  /** Returns the ages in ms observed at each node since the last call. */
  take(): ReadonlyMap<number, readonly number[]> {
    const taken = new Map(this.#ages);
    this.#ages.clear();
    return taken;
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#ended;
  }

  async #write(client: Client, target: TopicPartition): Promise<void> {
    const producer = client.producer({ acks: 'leader', closeTimeoutMs: 500 });
    while (!this.#stop.signal.aborted) {
      const value = String(performance.now()).padEnd(timestampValueBytes, ' ');
      producer.send({ ...target, value }).catch(() => undefined);
      await new Promise((resolve) => setTimeout(resolve, sendIntervalMs));
    }
    await producer.close();
  }

  async #read(
    client: Client,
    target: TopicPartition,
    { node, onAge }: { readonly node: number; readonly onAge: (node: number, ms: number) => void },
  ): Promise<void> {
    const session = new Session();
    const reader = client.reader({ ...target, readFrom: node, level: 'any', session });
    this.#stop.signal.addEventListener('abort', () => void reader.close(), { once: true });
    for await (const { value } of reader) {
      const ms = performance.now() - Number(Buffer.from(value ?? '').toString());
      onAge(node, ms);
      this.#ages.getOrInsert(node, []).push(ms);
    }
  }
}
