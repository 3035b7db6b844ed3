/**
 * Throttles the followers one after the other. The first leaves the ISR, and the high watermark
 * advances without it. When the second leaves, min ISR decides whether `acks=all` writes are
 * rejected or stored by the leader alone. Finally both catch up and rejoin.
 */
import type { ReplicaState } from '../../console/lesson-messages.ts';
import { partitionInfo, waitForLeader } from '../../testing/cluster-view.ts';
import type { SteadyWriter } from '../../testing/steady-writer.ts';
import { formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import { type ProbeResult, Probes, verifyReplicas } from './harness/probes.ts';
import type { Stage } from './harness/stage.ts';

const slowBytesPerSecond = 6_000;
const load = { everyMs: 10, valueBytes: 500, acks: 'leader' } as const;

interface Scene {
  readonly stage: Stage;
  readonly cluster: LessonCluster;
  readonly leader: number;
  readonly writer: SteadyWriter;
  /** The leader's recorded states, oldest first. */
  readonly samples: () => ReplicaState[];
  /** One write at acks=all. */
  readonly sendAtAll: (limit?: { readonly timeoutMs: number }) => Promise<ProbeResult>;
}

export const isrLesson: Lesson = {
  takeaway:
    'A slow follower costs latency while it is in the ISR, and redundancy once it has left. min.insync.replicas limits how much redundancy acks=all may give up.',
  async play(stage) {
    const { story, claims, recording, choices } = stage;
    const minIsr = Number(choices['min-isr']);
    // A dedicated controller is unaffected by throttling the links between brokers.
    const cluster = await stage.cluster({ controllers: 1 });
    const { client, target } = cluster;
    await cluster.createTopic({
      'replica.lag.time.max.ms': Number(choices['max-lag-ms']),
      'min.insync.replicas': minIsr,
    });
    const leader = (await cluster.leader()).id;
    const [first = 0, second = 0] = cluster.othersThan(leader);
    const writer = cluster.writer(load);
    const probes = new Probes(cluster);
    const sendAtAll: Scene['sendAtAll'] = (limit) =>
      probes.send(client, target, { acks: 'all', ...limit });
    const samples = () =>
      cluster.recorder.find('replica', 'orders/0').filter(({ node }) => node === leader);
    const scene = { stage, cluster, leader, writer, samples, sendAtAll };

    story.chapter(
      `Node ${leader} leads, and nodes ${first} and ${second} follow. All three are in-sync replicas (the ISR).`,
    );
    story.step(
      `min.insync.replicas is ${minIsr}. A producer sends 50 KB/s at acks=leader, which does not depend on the ISR.`,
    );
    await writer.waitForAcks(60);
    claims.equals(
      'With three replicas in sync, a write at acks=all was acknowledged.',
      (await sendAtAll()).text,
      'acknowledged',
    );
    await slowFirst(scene, first);
    await slowSecond(scene, second);
    await (minIsr > 1 ? writeBelowMinimum(scene, second) : writeToLeaderAlone(scene));
    story.chapter('Both followers catch up and rejoin the ISR.');
    cluster.faults.healNetwork();
    await waitForLeader(client, target, 3);
    claims.equals(
      'Once all replicas had caught up, a write at acks=all was acknowledged.',
      (await sendAtAll()).text,
      'acknowledged',
    );
    await writer.stop();
    const plot = recording.plot('Records above the high watermark', 'records');
    for (const { atMs, logEnd, watermark } of samples())
      plot('uncommitted', logEnd - watermark, atMs);
    recording.figure('Most uncommitted records', maxGap(samples()));
    await verifyReplicas(claims, cluster, { load: writer.history, probes });
  },
};

async function slowFirst(scene: Scene, node: number): Promise<void> {
  const { stage, cluster, leader, writer, samples, sendAtAll } = scene;
  const { story, claims, recording, choices } = stage;
  story.chapter('One follower becomes slow.');
  story.explain(
    `The high watermark is the lowest stored offset in the ISR, so a slow follower holds it back while the log grows. After ${formatMs(Number(choices['max-lag-ms']))} of lag (replica.lag.time.max.ms), the leader asks the controller to remove that follower.`,
  );
  cluster.faults.throttle(leader, node, slowBytesPerSecond);
  await waitForIsr(scene, 2);
  const shrunkMs = recording.elapsedMs;
  story.observe('The high watermark no longer waits for the slow follower, and jumps ahead.');
  await writer.waitForAcks(60);
  const result = await sendAtAll();
  story.step(`A write at acks=all ${result.phrase}.`);
  const { isr } = await partitionInfo(cluster.client, cluster.target);
  const gap = maxGap(samples().filter(({ atMs }) => atMs < shrunkMs));
  const advance = advanceSince(samples(), shrunkMs, 'watermark');
  claims.atLeast('The high watermark fell {record} behind the log end offset.', gap, 20);
  claims.equals('The slow follower left the ISR.', !isr.includes(node), true);
  claims.atLeast('After the ISR shrank, the high watermark advanced by {record}.', advance, 20);
  claims.equals(
    'With two replicas in sync, a write at acks=all was acknowledged.',
    result.text,
    'acknowledged',
  );
}

async function slowSecond(scene: Scene, node: number): Promise<void> {
  scene.stage.story.chapter('The other follower becomes slow too, which leaves only the leader.');
  scene.cluster.faults.throttle(scene.leader, node, slowBytesPerSecond);
  await waitForIsr(scene, 1);
  await scene.writer.waitForAcks(20);
}

async function writeBelowMinimum(scene: Scene, lastToLeave: number): Promise<void> {
  const { stage, cluster, writer, samples, sendAtAll } = scene;
  const { story, claims, recording } = stage;
  const belowMs = recording.elapsedMs;
  const { elr } = await partitionInfo(cluster.client, cluster.target);
  const rejected = await sendAtAll({ timeoutMs: 1_000 });
  story.observe(`A write at acks=all ${rejected.phrase}.`);
  story.explain(
    'Too few replicas could store the record, so it is rejected before being appended and can never be read. The high watermark stops advancing. The last follower to leave has everything below it, and so remains an eligible leader replica (ELR).',
  );
  await writer.waitForAcks(60);
  recording.figure('acks=all with only the leader', rejected.receipt ? 'accepted' : 'refused');
  claims.equals(
    'Below min ISR, a write at acks=all was refused and not written.',
    rejected.text,
    'NOT_ENOUGH_REPLICAS, not-written',
  );
  claims.equals('The replica that left the ISR last stayed eligible to lead.', elr, [lastToLeave]);
  claims.equals(
    'Below min ISR, the high watermark stood still.',
    advanceSince(samples(), belowMs, 'watermark'),
    0,
  );
  claims.atLeast(
    'Below min ISR, the log still grew by {record}.',
    advanceSince(samples(), belowMs, 'logEnd'),
    20,
  );
}

async function writeToLeaderAlone({ stage, leader, writer, sendAtAll }: Scene): Promise<void> {
  const { story, claims, recording } = stage;
  const { phrase, receipt } = await sendAtAll();
  story.observe(`A write at acks=all ${phrase}.`);
  story.explain(
    'With a minimum of 1, "all" can mean the leader alone. Writes stay available, but if its disk failed now, committed records would be lost.',
  );
  await writer.waitForAcks(60);
  recording.figure('acks=all with only the leader', receipt ? 'accepted' : 'refused');
  claims.equals(
    'A write at acks=all was acknowledged when only the leader had it.',
    receipt?.storedBy ?? [],
    [leader],
  );
}

/** Waits until the leader has applied the change, which is later than its commit. */
function waitForIsr({ cluster, samples }: Scene, size: number): Promise<void> {
  return cluster.waitUntil(`an ISR of ${size}`, () => samples().at(-1)?.isrSize === size);
}

function maxGap(samples: readonly ReplicaState[]): number {
  return Math.max(0, ...samples.map(({ logEnd, watermark }) => logEnd - watermark));
}

/** How far an offset has advanced since `sinceMs`. */
function advanceSince(
  samples: readonly ReplicaState[],
  sinceMs: number,
  field: 'watermark' | 'logEnd',
): number {
  const since = samples.filter(({ atMs }) => atMs > sinceMs);
  const [first] = since;
  const last = since.at(-1);
  return first === undefined || last === undefined ? 0 : last[field] - first[field];
}
