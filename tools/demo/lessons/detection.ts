/**
 * Pauses a leader twice under session timeouts of 0.2, 2 and 10 s. A short timeout replaces a
 * leader that would have come back; a long one stalls producers for the whole pause.
 */
import { plural } from '../../lib/command-line/output.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';

const sessions = [
  { sessionMs: 200, heartbeatMs: 50 },
  { sessionMs: 2_000, heartbeatMs: 250 },
  { sessionMs: 10_000, heartbeatMs: 250 },
] as const;
const pauses = [700, 4_500] as const;
/** The minimum that allows a failover. */
const replicas = 2;
const wholePauseMs = 4_400;

/** The results for one session timeout. */
interface Outcome {
  readonly sessionMs: number;
  readonly elections: number;
  /** The longest gap in acknowledgements, for each pause. */
  readonly gapsMs: readonly number[];
  readonly failed: number;
}

export const detectionLesson: Lesson = {
  takeaway:
    'No timeout can distinguish a slow broker from a dead one. Short timeouts cause needless elections and long ones cause long stalls, so choose the error that costs you less.',
  async play(stage) {
    const { story, claims, recording } = stage;
    story.step('Three clusters start, with session timeouts of 0.2, 2 and 10 s.');
    const clusters: LessonCluster[] = [];
    for (const { sessionMs, heartbeatMs } of sessions) {
      clusters.push(
        await stage.cluster({
          nodes: replicas,
          controllers: 1,
          label: `${sessionMs / 1_000} s cluster`,
          settings: {
            'session-ms': String(sessionMs),
            'heartbeat-ms': String(heartbeatMs),
            'memory-bytes': String(64 * 1024 * 1024),
          },
        }),
      );
    }
    story.chapter(
      `Each leader is frozen for ${pauses.map((ms) => `${ms / 1_000} s`).join(', then for ')}, as in a long garbage collection, and then resumes.`,
    );
    const outcomes = await Promise.all(
      clusters.map((cluster, index) => pauseLeader(cluster, sessions[index]?.sessionMs ?? 0)),
    );
    for (const { sessionMs, elections, gapsMs } of outcomes)
      story.step(
        `A timeout of ${sessionMs / 1_000} s caused ${plural(elections, 'election')}, and writes stalled for ${gapsMs.map((ms) => `${(ms / 1_000).toFixed(1)} s`).join(' and ')}.`,
      );
    story.explain(
      'A killed process is detected immediately, because its connections close. A process that only goes silent is detected by the session timeout, which is 2 s by default.',
    );
    const labelled = (value: (outcome: Outcome) => number) =>
      outcomes.map((outcome) => ({
        label: `session ${outcome.sessionMs / 1_000} s`,
        value: value(outcome),
      }));
    recording.bars(
      'Needless elections',
      'elections',
      labelled(({ elections }) => elections),
    );
    recording.bars(
      'Time without acknowledgements',
      's',
      labelled(({ gapsMs }) => sum(gapsMs) / 1_000),
    );
    const [short, middle, long] = outcomes;
    if (short === undefined || middle === undefined || long === undefined) return;
    claims.atLeast('A 0.2 s timeout caused {election}.', short.elections, 2);
    claims.atLeast('A 2 s timeout caused {election}.', middle.elections, 1);
    claims.atMost(
      'The 2 s timeout caused no more elections than the 0.2 s timeout.',
      middle.elections,
      short.elections,
    );
    claims.equals('A 10 s timeout caused {election}.', long.elections, 0);
    claims.atLeast('With 10 s, writes stalled for up to {} ms.', longest(long), wholePauseMs);
    claims.atMost('With 2 s, they stalled {} times as long.', longest(middle) / longest(long), 1);
    // 0.2 s is not compared with 2 s: on a busy machine, extra elections can cost more than they
    // save.
    claims.atMost('With 0.2 s, they stalled {} times as long.', longest(short) / longest(long), 1);
    claims.equals('The producers saw {failed send}.', sum(outcomes.map(({ failed }) => failed)), 0);
  },
};

async function pauseLeader(cluster: LessonCluster, sessionMs: number): Promise<Outcome> {
  await cluster.createTopic({ 'min.insync.replicas': '1' }, { replicationFactor: replicas });
  await cluster.leader(replicas);
  const writer = cluster.writer({ everyMs: 10, series: `${sessionMs / 1_000} s timeout` });
  await writer.waitForAcks(50);
  const before = await countElections(cluster);
  const gapsMs: number[] = [];
  for (const pauseMs of pauses) {
    const leader = await cluster.leader(replicas);
    writer.takeLongestGapMs();
    cluster.faults.freeze(leader.id);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    cluster.faults.resume(leader.id);
    await writer.waitForAcks(50);
    gapsMs.push(writer.takeLongestGapMs());
  }
  await cluster.leader(replicas);
  const elections = (await countElections(cluster)) - before;
  const { failed } = writer;
  await writer.stop();
  return { sessionMs, elections, gapsMs, failed };
}

async function countElections({ client, target }: LessonCluster): Promise<number> {
  let count = 0;
  const subject = `${target.topic}/${target.partition}`;
  for await (const { kind } of client.admin.events({ subject }))
    if (kind === 'leader-elected') count++;
  return count;
}

function longest({ gapsMs }: Outcome): number {
  return Math.max(...gapsMs);
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
