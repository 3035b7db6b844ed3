/**
 * Shows that write throughput scales with leaders, not followers. The nodes share one machine, so
 * each node's inbound client bandwidth is capped to simulate a network interface of its own.
 */
import type { Client } from '../../../client/index.ts';
import { waitForLeader } from '../../testing/cluster-view.ts';
import { formatCount } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';

/** Low enough that this cap, not the machine, is the bottleneck. */
const bytesPerSecond = 300_000;
const valueBytes = 4_000;
const measureMs = 2_000;
const settleMs = 600;

interface Layout {
  readonly topic: string;
  readonly description: string;
  readonly assignment: readonly (readonly number[])[];
}

const layouts = {
  alone: { topic: 'alone', description: '1 partition and 1 replica', assignment: [[1]] },
  followed: {
    topic: 'followed',
    description: '1 partition and 3 replicas',
    assignment: [[1, 2, 3]],
  },
  spread: {
    topic: 'spread',
    description: '3 partitions, 3 replicas and 3 leaders',
    assignment: [
      [1, 2, 3],
      [2, 3, 1],
      [3, 1, 2],
    ],
  },
  crowded: {
    topic: 'crowded',
    description: '3 partitions, 3 replicas and 1 leader',
    assignment: [
      [1, 2, 3],
      [1, 3, 2],
      [1, 2, 3],
    ],
  },
} as const satisfies Record<string, Layout>;

export const scaleLesson: Lesson = {
  takeaway:
    'Replicas add durability and partitions add throughput. To write more, spread the leaders across more brokers.',
  async play(stage) {
    const { story, claims, recording } = stage;
    const cluster = await stage.cluster({
      controllers: 1,
      network: { links: [{ between: ['client', 'nodes'] }] },
    });
    const { client, processes } = cluster;
    for (const { topic, assignment } of Object.values(layouts)) {
      await client.admin.createTopic({ name: topic, assignment, config: { flush: 'os' } });
      for (const [partition, replicas] of assignment.entries())
        await waitForLeader(client, { topic, partition }, replicas.length);
    }
    story.chapter(
      `Each node accepts ${bytesPerSecond / 1e3} KB/s from clients. A producer sends as fast as it can at acks=all.`,
    );
    processes.network.slow('client', 'nodes', bytesPerSecond);
    const rate = new Map<string, number>();
    for (const layout of Object.values(layouts)) {
      cluster.recorder.focus(
        Object.fromEntries(
          layout.assignment.map((_, partition) => [`${layout.topic}/${partition}`, '']),
        ),
      );
      const bytes = await writeRate(client, layout);
      rate.set(layout.topic, bytes);
      story.step(`With ${layout.description}, ${formatCount(bytes / 1e3)} KB/s are acknowledged.`);
    }
    story.explain(
      'Every record of a partition goes through its leader, so only leaders on other nodes add capacity. This lesson limits client traffic only. On a real network, replication consumes bandwidth too.',
    );
    recording.bars(
      'Acknowledged writes',
      'KB/s',
      Object.values(layouts).map(({ topic, description }) => ({
        label: description,
        value: (rate.get(topic) ?? 0) / 1e3,
      })),
    );
    const ratio = (layout: Layout, baseline: Layout): number =>
      (rate.get(layout.topic) ?? 0) / Math.max(1, rate.get(baseline.topic) ?? 0);
    const { alone, followed, spread, crowded } = layouts;
    claims.atMost(
      'Three replicas gave {} times the throughput of one.',
      ratio(followed, alone),
      1.7,
    );
    claims.atMost(
      'Three partitions on one leader gave {} times the throughput of one partition.',
      ratio(crowded, followed),
      1.7,
    );
    claims.atLeast(
      'Three partitions on three leaders gave {} times the throughput of one partition.',
      ratio(spread, followed),
      1.8,
    );
  },
};

/** Measures acknowledged bytes per second, after a warm-up that fills the network buffers. */
async function writeRate(client: Client, { topic, assignment }: Layout): Promise<number> {
  const producer = client.producer({
    acks: 'all',
    targetBatchBytes: 16_000,
    maxBufferBytes: 1_000_000,
    closeTimeoutMs: 1,
  });
  const value = Buffer.alloc(valueBytes, 'x');
  let acknowledged = 0;
  const stop = new AbortController();
  const writers = assignment.flatMap((_, partition) =>
    Array.from({ length: 60 }, async () => {
      while (!stop.signal.aborted) {
        // Stop on failure. A closed producer rejects immediately, so looping would starve the event
        // loop.
        await producer.send({ topic, partition, value }).then(
          () => (acknowledged += valueBytes),
          () => stop.abort(),
        );
      }
    }),
  );
  await new Promise((resolve) => setTimeout(resolve, settleMs));
  const [before, startMs] = [acknowledged, performance.now()];
  await new Promise((resolve) => setTimeout(resolve, measureMs));
  const rate = ((acknowledged - before) * 1_000) / (performance.now() - startMs);
  stop.abort();
  await Promise.all(writers);
  await producer.close();
  return rate;
}
