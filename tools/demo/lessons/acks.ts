/**
 * Runs the same load at all four acks levels through a leader crash, to compare latency and loss.
 */

import type { Acks } from '../../../client/index.ts';
import { percentile } from '../../lib/report/figures.ts';
import { waitForLeader } from '../../testing/cluster-view.ts';
import type { SteadyWriter } from '../../testing/steady-writer.ts';
import { formatCount, formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import type { Stage } from './harness/stage.ts';

const levels = ['none', 'leader', 'semi-sync', 'all'] as const satisfies readonly Acks[];
const topic = 'orders';
const isolatedMs = 400;
const load = { everyMs: 10, valueBytes: 500, warm: 300 } as const;

interface LevelLoad {
  readonly acks: Acks;
  readonly partition: number;
  readonly writer: SteadyWriter;
  /** Acknowledgement latencies in ms, measured before the fault. */
  readonly latencies: number[];
}

export const acksLesson: Lesson = {
  takeaway:
    'Choose the acks level by what you can afford to lose. The cost is waiting for the slowest replica that the level requires.',
  async play(stage) {
    const { story } = stage;
    const cluster = await stage.cluster({ controllers: 1 });
    const { client, faults } = cluster;
    await client.admin.createTopic({ name: topic, assignment: levels.map(() => [1, 2, 3]) });
    for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 3);
    let isHealthy = true;
    const loads = levels.map((acks, partition): LevelLoad => {
      const latencies: number[] = [];
      const onAcknowledged = (ms: number): void => {
        if (isHealthy) latencies.push(ms);
      };
      const writer = cluster.writer({
        partition,
        acks,
        ...load,
        series: `acks=${acks}`,
        onAcknowledged,
      });
      return { acks, partition, writer, latencies };
    });
    cluster.recorder.focus(
      Object.fromEntries(
        levels.map((acks, partition) => [`${topic}/${partition}`, `acks=${acks}`]),
      ),
    );
    story.chapter(
      'Four partitions share one leader. Each gets the same load at a different acks level.',
    );
    await Promise.all(loads.map(({ writer }) => writer.waitForAcks(load.warm)));
    for (const { acks, latencies } of loads)
      story.step(`At acks=${acks}, ${formatLatencies(latencies)}.`);
    isHealthy = false;

    story.chapter(
      `The leader is cut off from the other nodes, and crashes ${isolatedMs} ms later.`,
    );
    await faults.isolate(1);
    await new Promise((resolve) => setTimeout(resolve, isolatedMs));
    await faults.kill(1);
    faults.healNetwork();
    for (const partition of levels.keys()) await waitForLeader(client, { topic, partition }, 2);
    story.explain(
      'With acks=none a send succeeds once it leaves the producer, and with acks=leader once one disk has it. The other levels wait for copies that survive this crash.',
    );
    await Promise.all(loads.map(({ writer }) => writer.waitForAcks(50)));
    await Promise.all(loads.map(({ writer }) => writer.stop()));
    await checkClaims(stage, cluster, loads);
  },
};

async function checkClaims(
  { story, claims, recording }: Stage,
  cluster: LessonCluster,
  loads: readonly LevelLoad[],
): Promise<void> {
  const lost = new Map<Acks, number>();
  story.chapter('The partitions are read back to find the acknowledged records.');
  await cluster.audit();
  for (const { acks, partition, writer } of loads) {
    const missing = cluster.recorder.find('audit', `${topic}/${partition}`)[0]?.lost.length ?? -1;
    lost.set(acks, missing);
    story.observe(
      `At acks=${acks}, ${missing === 0 ? 'none' : formatCount(missing)} of ${formatCount(writer.acknowledged)} successful sends were lost.`,
    );
  }
  const p50 = (acks: Acks): number =>
    percentile(loads.find((level) => level.acks === acks)?.latencies ?? [], 50);
  for (const [percent, name] of [
    [50, 'Median'],
    [99, '99th percentile'],
  ] as const) {
    recording.bars(
      `${name} acknowledgement latency`,
      'ms',
      loads.map(({ acks, latencies }) => ({ label: acks, value: percentile(latencies, percent) })),
    );
  }
  recording.bars(
    'Acknowledged records lost in the crash',
    'records',
    loads.map(({ acks }) => ({ label: acks, value: lost.get(acks) ?? 0 })),
  );
  claims.atLeast('The crash lost {record} at acks=none.', lost.get('none') ?? 0, 1);
  claims.atLeast('The crash lost {record} at acks=leader.', lost.get('leader') ?? 0, 1);
  claims.equals('The crash lost {record} at acks=semi-sync.', lost.get('semi-sync') ?? -1, 0);
  claims.equals('The crash lost {record} at acks=all.', lost.get('all') ?? -1, 0);
  claims.atMost(
    'The median write at acks=none took {} times as long as at acks=all.',
    p50('none') / p50('all'),
    1,
  );
}

function formatLatencies(latencies: readonly number[]): string {
  const text = (percent: number): string => formatMs(percentile(latencies, percent));
  return `the median send takes ${text(50)}, and the 99th percentile ${text(99)}`;
}
