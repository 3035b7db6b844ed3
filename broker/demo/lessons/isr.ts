/**
 * Throttles the followers one after the other. The first leaves the ISR, and the high watermark
 * advances without it. When the second leaves, the ISR is below its minimum and `acks=all` writes
 * are rejected. Finally both catch up and rejoin.
 */
import { partitionInfo, until, waitForLeader } from '../../testing/cluster-view.ts';
import { SteadyWriter } from '../../testing/steady-writer.ts';
import type { Lesson } from '../lesson.ts';
import type { LessonCluster } from '../lesson-cluster.ts';
import { type PartitionSample, PartitionSampler } from '../partition-sampler.ts';
import { type ProbeResult, Probes, verifyReplicas } from '../probes.ts';
import type { Stage } from '../stage.ts';

const maxLagMs = 1_000;
const slowBytesPerSecond = 6_000;
const load = { everyMs: 10, valueBytes: 500, acks: 'leader' } as const;

interface Scene {
  readonly stage: Stage;
  readonly cluster: LessonCluster;
  readonly leader: number;
  readonly writer: SteadyWriter;
  readonly sampler: PartitionSampler;
  /** One write at acks=all. */
  readonly sendAtAll: (limit?: { readonly timeoutMs: number }) => Promise<ProbeResult>;
}

export const isrLesson: Lesson = {
  takeaway:
    'A slow follower costs latency while it is in the ISR, and redundancy once it has left. min.insync.replicas limits how much redundancy acks=all may give up.',
  async play(stage) {
    const { story, claims } = stage;
    // A dedicated controller is unaffected by throttling the links between brokers.
    const cluster = await stage.cluster({ controllers: 1, hasProxies: true });
    const { client, target } = cluster;
    await cluster.createTopic({ 'replica.lag.time.max.ms': maxLagMs });
    const leader = (await cluster.leader()).id;
    const [first = 0, second = 0] = cluster.othersThan(leader);
    const sampler = new PartitionSampler(cluster, stage.recording);
    stage.onClose(() => sampler.stop());
    const writer = new SteadyWriter(client, { topic: target.topic, ...load });
    stage.onClose(() => writer.stop());
    const probes = new Probes(stage.recording);
    const sendAtAll: Scene['sendAtAll'] = (limit) =>
      probes.send(client, target, { acks: 'all', ...limit });
    const scene = { stage, cluster, leader, writer, sampler, sendAtAll };

    story.chapter(
      `Node ${leader} leads, and nodes ${first} and ${second} follow. All three are in-sync replicas (the ISR), and min.insync.replicas is 2. A producer sends 50 KB/s at acks=leader, which does not depend on the ISR.`,
    );
    await writer.waitForAcks(60);
    claims.equals(
      'With three replicas in sync, a write at acks=all was acknowledged.',
      (await sendAtAll()).text,
      'acknowledged',
    );
    await slowFirst(scene, first);
    await slowSecond(scene, second);
    story.chapter('The network is restored. Both followers catch up and rejoin the ISR.');
    cluster.processes.network.heal();
    await waitForLeader(client, target, 3);
    claims.equals(
      'Once all replicas had caught up, a write at acks=all was acknowledged.',
      (await sendAtAll()).text,
      'acknowledged',
    );
    await writer.stop();
    await sampler.stop();
    await verifyReplicas(claims, cluster, { load: writer.history, probes });
  },
};

async function slowFirst(scene: Scene, node: number): Promise<void> {
  const { stage, cluster, leader, writer, sampler, sendAtAll } = scene;
  const { story, claims, recording } = stage;
  const { client, target, processes } = cluster;
  story.chapter(`Replication from node ${leader} to node ${node} is throttled to 6 KB/s.`);
  story.explain(
    `The high watermark is the lowest stored offset in the ISR, so the slow follower holds it back while the log grows. After ${maxLagMs} ms of lag (replica.lag.time.max.ms), the leader asks the controller to remove that follower.`,
  );
  recording.mark('fault', `node ${node} throttled`);
  processes.network.slow(leader, node, slowBytesPerSecond);
  await waitForLeader(client, target, 2);
  const shrunkMs = recording.elapsedMs;
  story.observe('The ISR has shrunk, and the high watermark jumps to the log end offset.');
  await writer.waitForAcks(60);
  const result = await sendAtAll();
  const { isr } = await partitionInfo(client, target);
  const gap = maxGap(sampler.samples.filter(({ atMs }) => atMs < shrunkMs));
  const advance = advanceSince(sampler.samples, shrunkMs, 'watermark');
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
  const { stage, cluster, leader, writer, sampler, sendAtAll } = scene;
  const { story, claims, recording } = stage;
  const { client, target, processes } = cluster;
  story.chapter(`Node ${node} is throttled too. The ISR falls below its minimum.`);
  recording.mark('fault', `node ${node} throttled`);
  processes.network.slow(leader, node, slowBytesPerSecond);
  await waitForLeader(client, target, 1);
  // The change is committed, but the leader may not have applied it yet.
  await until(
    () => Promise.resolve(sampler.samples.at(-1)),
    (sample) => sample?.isr.length === 1,
    'the leader to apply the ISR change',
  );
  await writer.waitForAcks(20);
  const belowMs = recording.elapsedMs;
  const { elr } = await partitionInfo(client, target);
  const rejected = await sendAtAll({ timeoutMs: 1_000 });
  story.step(`A write at acks=all gets: ${rejected.text}.`);
  story.explain(
    'Too few replicas could store the record, so it is rejected before being appended and can never be read. The high watermark stops advancing. The last follower to leave has everything below it, and so remains an eligible leader replica (ELR).',
  );
  await writer.waitForAcks(60);
  const watermarkAdvance = advanceSince(sampler.samples, belowMs, 'watermark');
  const logAdvance = advanceSince(sampler.samples, belowMs, 'logEnd');
  claims.equals(
    'Below min ISR, a write at acks=all was refused and not written.',
    rejected.text,
    'NOT_ENOUGH_REPLICAS, not-written',
  );
  claims.equals('The replica that left the ISR last stayed eligible to lead.', elr, [node]);
  claims.equals('Below min ISR, the high watermark stood still.', watermarkAdvance, 0);
  claims.atLeast('Below min ISR, the log still grew by {record}.', logAdvance, 20);
}

function maxGap(samples: readonly PartitionSample[]): number {
  return Math.max(0, ...samples.map(({ logEnd, watermark }) => logEnd - watermark));
}

/** How far an offset has advanced since `sinceMs`. */
function advanceSince(
  samples: readonly PartitionSample[],
  sinceMs: number,
  field: 'watermark' | 'logEnd',
): number {
  const since = samples.filter(({ atMs }) => atMs > sinceMs);
  const [first] = since;
  const last = since.at(-1);
  return first === undefined || last === undefined ? 0 : last[field] - first[field];
}
