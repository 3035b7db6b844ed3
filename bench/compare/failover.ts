/**
 * Measures how long a steady producer gets no acknowledgement after its leader receives SIGKILL or
 * SIGSTOP. Failover time depends largely on timeouts, so Kafka runs both with its defaults and with
 * timeouts that match Highwater's. The node is restored after each trial.
 */

import { partitionInfo, waitForLeader } from '../../broker/testing/cluster-view.ts';
import { SteadyWriter } from '../../broker/testing/steady-writer.ts';
import type { BenchContext } from '../harness/bench.ts';
import { median } from '../harness/rounds.ts';
import { KafkaCluster } from '../peers/kafka-cluster.ts';
import { SteadyKafkaProducer } from '../peers/kafka-tools.ts';
import type { PeerProcess } from '../peers/peer-process.ts';
import type { Plan } from './plan.ts';
import type { Findings } from './report.ts';
import type { NatsSide, Systems } from './systems.ts';

/** Kafka broker settings that match Highwater's default timeouts. */
export const matchedKafkaNodes = [
  'broker.session.timeout.ms=2000',
  'broker.heartbeat.interval.ms=250',
  'controller.quorum.election.timeout.ms=1000',
  'controller.quorum.fetch.timeout.ms=1000',
  'replica.lag.time.max.ms=5000',
];
/** Makes Kafka's producer abandon an unresponsive broker after one broker session timeout. */
export const matchedKafkaProducer = [
  'request.timeout.ms=2000',
  'socket.connection.setup.timeout.ms=2000',
  'socket.connection.setup.timeout.max.ms=2000',
];

/** Row labels, which are part of the figure keys. */
const rows = {
  ours: 'highwater, defaults',
  kafka: 'kafka java, defaults',
  matched: 'kafka java, timeouts as ours',
  nats: 'nats node, defaults',
} as const;

/** The acknowledgement gap of every trial in ms, by row. */
type Gaps = Record<(typeof rows)[keyof typeof rows], number[]>;

interface TrialContext {
  readonly context: BenchContext;
  readonly systems: Systems;
  readonly matched: KafkaCluster | undefined;
  readonly gaps: Gaps;
  readonly fault: Fault;
}

export async function compareFailover(
  context: BenchContext,
  plan: Plan,
  systems: Systems,
  found: Findings,
): Promise<void> {
  context.progress('failover');
  const matched =
    'missing' in systems.kafka
      ? undefined
      : await KafkaCluster.start(await context.freshDirectory('kafka-matched'), matchedKafkaNodes);
  try {
    for (const fault of ['SIGKILL', 'SIGSTOP'] as const) {
      const gaps: Gaps = {
        [rows.ours]: [],
        [rows.kafka]: [],
        [rows.matched]: [],
        [rows.nats]: [],
      };
      const scene = { context, systems, matched, gaps, fault };
      for (let trial = 0; trial < plan.faults[fault]; trial++) await runTrial(scene, trial);
      addGaps(found, fault, gaps);
    }
  } finally {
    await matched?.stop();
  }
}

/**
 * Injects one fault into each system. Kafka's default producer idles for about a minute on a
 * stopped leader, so the other systems run their trials during that wait.
 */
async function runTrial(scene: TrialContext, trial: number): Promise<void> {
  const { systems, fault } = scene;
  const topic = `${fault.toLowerCase()}-${trial}`;
  const others = (): Promise<void> => runOthers(scene, topic);
  if ('missing' in systems.kafka) return others();
  const waits = fault === 'SIGSTOP';
  const { cluster } = systems.kafka;
  const meanwhile = waits ? { meanwhile: others } : {};
  await keep(scene, rows.kafka, kafkaGap(cluster, { topic, fault, ...meanwhile }));
  if (!waits) await others();
}

async function runOthers(scene: TrialContext, topic: string): Promise<void> {
  const { systems, fault, matched } = scene;
  const { nats } = systems;
  await keep(scene, rows.ours, ourGap(systems, fault));
  if (!('missing' in nats)) await keep(scene, rows.nats, natsGap(nats, fault, topic));
  if (matched === undefined) return;
  const trial = { topic, fault, settings: matchedKafkaProducer };
  await keep(scene, rows.matched, kafkaGap(matched, trial));
}

/** Records a trial's gap. A failed trial invalidates the run but does not stop it. */
async function keep(
  { context, gaps, fault }: TrialContext,
  row: keyof Gaps,
  trial: Promise<number>,
): Promise<void> {
  try {
    const gap = await trial;
    gaps[row].push(gap);
    context.progress(`${fault} ${gaps[row].length}, ${row}: ${gap.toFixed(0)} ms`);
  } catch (caught) {
    context.invalid(`${fault}, ${row}: ${caught instanceof Error ? caught.message : 'failed'}`);
  }
}

/** Records each row's median gap and its ratio to Highwater's. */
function addGaps({ figures, samples }: Findings, fault: Fault, gaps: Gaps): void {
  const ours = median(gaps[rows.ours]);
  const prefix = fault === 'SIGKILL' ? 'kill' : 'stop';
  for (const [row, found] of Object.entries(gaps)) {
    if (found.length === 0) continue;
    samples[`gap_ms after ${fault}: ${row}`] = found;
    figures[`gap_ms after ${fault}: ${row}`] = median(found);
  }
  const over = { kafka: rows.kafka, kafka_matched: rows.matched, nats: rows.nats } as const;
  for (const [name, row] of Object.entries(over))
    if (Math.min(gaps[row].length, gaps[rows.ours].length) > 0)
      figures[`${prefix}_gap_${name}_over_ours`] = median(gaps[row]) / ours;
}

type Fault = 'SIGKILL' | 'SIGSTOP';

/** Send interval of every steady producer: 100 records per second. */
const everyMs = 10;
const steadyRecords = 200;
/** Kafka's client keeps waiting on a stopped leader for about a minute. */
const recoveryTimeoutMs = 150_000;

async function ourGap({ ours }: Systems, fault: Fault): Promise<number> {
  const load = { partitions: 1, flush: 'ack', valueBytes: 100 } as const;
  return ours.withTopic(load, async ({ topic }) => {
    const place = { topic, partition: 0 };
    const writer = new SteadyWriter(ours.client, { topic, everyMs });
    await writer.waitForAcks(steadyRecords);
    const { leader } = await partitionInfo(ours.client, place);
    const node = ours.cluster.node(leader ?? 0);
    writer.takeLongestGapMs();
    if (fault === 'SIGKILL') await node.kill('SIGKILL');
    else node.pause();
    await drainAcks();
    await writer.waitForAcks(steadyRecords / 2, recoveryTimeoutMs);
    const gap = writer.takeLongestGapMs();
    await writer.stop();
    if (fault === 'SIGKILL') node.start();
    else node.resume();
    await node.ready();
    await waitForLeader(ours.client, place, 3);
    return gap;
  });
}

interface KafkaTrial {
  readonly topic: string;
  readonly fault: Fault;
  /** Producer setting overrides, as `name=value` lines. */
  readonly settings?: readonly string[];
  /** Runs while the producer waits for another leader. */
  readonly meanwhile?: () => Promise<void>;
}

async function kafkaGap(cluster: KafkaCluster, trial: KafkaTrial): Promise<number> {
  const { topic, fault, settings = [], meanwhile } = trial;
  await cluster.createTopic(topic, 1, false);
  const writer = new SteadyKafkaProducer(cluster, { topic, everyMs, settings });
  try {
    await writer.waitForAcks(steadyRecords);
    const node = await cluster.leader(topic);
    await injectFault(node, fault);
    const again = writer.waitForAcks(steadyRecords / 2, recoveryTimeoutMs);
    const [gap] = await Promise.all([again.then(() => writer.longestGapMs), meanwhile?.()]);
    await recover(node, fault);
    await cluster.waitForAllBrokers();
    return gap;
  } finally {
    await writer.close();
  }
}

/** Connects the client to a surviving server, which is NATS's best and most likely case. */
async function natsGap(
  { cluster, nodeClient }: NatsSide,
  fault: Fault,
  topic: string,
): Promise<number> {
  await cluster.createStream(topic);
  const node = await cluster.leader(topic);
  const servers = cluster.servers.filter((_, index) => cluster.nodes[index] !== node);
  await nodeClient.call({ kind: 'steady', servers, topic, everyMs });
  const reaches = async (goal: number): Promise<void> => {
    const deadline = Date.now() + recoveryTimeoutMs;
    while ((await nodeClient.call({ kind: 'steady-count' })).acknowledged < goal) {
      if (Date.now() > deadline) throw new Error('timed out waiting for NATS acknowledgements');
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  };
  await reaches(steadyRecords);
  await injectFault(node, fault);
  const { acknowledged } = await nodeClient.call({ kind: 'steady-count' });
  await reaches(acknowledged + steadyRecords / 2);
  const { longestGapMs } = await nodeClient.call({ kind: 'steady-end' });
  await recover(node, fault);
  await cluster.deleteStream(topic);
  return longestGapMs;
}

async function injectFault(node: PeerProcess, fault: Fault): Promise<void> {
  await node.signal(fault);
  await drainAcks();
}

/** Lets in-flight acknowledgements arrive, so that they are not mistaken for recovery. */
async function drainAcks(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, 200));
}

async function recover(node: PeerProcess, fault: Fault): Promise<void> {
  if (fault === 'SIGSTOP') return node.signal('SIGCONT');
  node.start();
  await node.waitUntilListening();
}
