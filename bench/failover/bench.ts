/**
 * Measures how long a producer gets no acknowledgement when its leader is killed, paused, moved or
 * restarted, and checks that no record is lost or duplicated. Each trial starts with a full ISR and
 * returns its longest gap in ms.
 */

import {
  partitionInfo,
  readReplica,
  until,
  waitForLeader,
} from '../../broker/testing/cluster-view.ts';
import { SteadyWriter } from '../../broker/testing/steady-writer.ts';
import { percentile } from '../../client/cli/report/figures.ts';
import { type Client, connect } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import { ProcessCluster, type ProcessNode } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';

export const failoverBench: Bench = {
  name: 'failover',
  purpose: 'Longest gap between acknowledgements when leaders die, hang, move and restart.',
  goals: [
    {
      key: 'kill_gap_p99_ms',
      goal: { atMost: 500 },
      meaning: 'SIGKILL of the leader; in every third trial it is also the active controller',
    },
    { key: 'pause_gap_p99_ms', goal: { atMost: 2500 }, meaning: 'SIGSTOP, session 2 s' },
    { key: 'handover_gap_p99_ms', goal: { atMost: 100 }, meaning: 'planned leadership transfer' },
    {
      key: 'handover_failed_sends',
      goal: { atMost: 0 },
      meaning: 'sends that failed during leadership transfers',
    },
    {
      key: 'rolling_failed_sends',
      goal: { atMost: 0 },
      meaning: 'sends that failed during rolling restarts',
    },
    { key: 'lost', goal: { atMost: 0 }, meaning: 'acknowledged records missing from a replica' },
    { key: 'duplicated', goal: { atMost: 0 }, meaning: 'records stored more than once' },
  ],
  async run(context) {
    const directory = await context.freshDirectory('cluster');
    // The repeated pauses would count as flapping, and the transfers that follow would be refused.
    const settings = { 'auto-degrade': 'off' };
    const cluster = await ProcessCluster.start({ nodes: 3, directory, settings });
    try {
      const client = await connect({ brokers: cluster.brokers });
      try {
        return await measure(context, cluster, client);
      } finally {
        await client.close();
      }
    } finally {
      await cluster.stop();
    }
  },
};

const everyMs = 2;

async function measure(
  context: BenchContext,
  cluster: ProcessCluster,
  client: Client,
): Promise<BenchOutcome> {
  const { topic } = place;
  await client.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
  const writer = new SteadyWriter(client, { topic, everyMs });
  const scene: TrialContext = { cluster, client, writer, progress: context.progress };
  const trials = (quick: number, full: number): number =>
    Math.ceil((context.isQuick ? quick : full) * context.scale);
  const kill = await repeat(trials(6, 21), (round) => killTrial(scene, round % 3 === 0));
  const pause = await repeat(trials(6, 20), () => pauseTrial(scene));
  const failedInFaults = writer.failed;
  const transfer = await repeat(trials(10, 30), () => transferTrial(scene));
  const failedBefore = writer.failed;
  const rolling = await repeat(trials(1, 20), () => restartAll(scene));
  const rollingFailed = writer.failed - failedBefore;
  await writer.stop();
  const checked = await checkReplicas(context, scene);
  const failures = [...writer.failures].map(([kind, times]) => `${kind}: ${times}`);
  return {
    figures: {
      ...percentiles('kill_gap', kill),
      ...percentiles('pause_gap', pause),
      ...percentiles('handover_gap', transfer),
      ...percentiles('rolling_gap', rolling),
      handover_failed_sends: failedBefore - failedInFaults,
      rolling_failed_sends: rollingFailed,
      failed_sends: writer.failed,
      ...checked,
    },
    samples: {
      kill_gap_ms: kill,
      pause_gap_ms: pause,
      handover_gap_ms: transfer,
      rolling_gap_ms: rolling,
    },
    parity: {
      nodes: '3 processes, each broker and controller, default settings except auto-degrade=off',
      topic: '1 partition, 3 replicas, flush=ack, min.insync.replicas 2',
      producer: `one, in the benchmark process: 100 B every ${everyMs} ms, acks=all, default settings`,
      failures: failures.length === 0 ? 'none' : failures.join(', '),
    },
  };
}

async function repeat(times: number, trial: (round: number) => Promise<number>): Promise<number[]> {
  const gaps: number[] = [];
  for (let round = 0; round < times; round++) gaps.push(await trial(round));
  return gaps;
}

/** Reads every replica and compares it with the producer's acknowledgements. */
async function checkReplicas(
  context: BenchContext,
  { cluster, client, writer }: TrialContext,
): Promise<{ records: number; lost: number; duplicated: number }> {
  const totals = { records: 0, lost: 0, duplicated: 0 };
  for (const { id } of cluster.nodes) {
    const verdict = writer.history.check(await readReplica(client, place, id));
    totals.records = verdict.acknowledged;
    totals.lost = Math.max(totals.lost, verdict.lost);
    totals.duplicated = Math.max(totals.duplicated, verdict.duplicated);
    for (const fault of ['unexpected', 'damaged', 'misplaced'] as const)
      if (verdict[fault] > 0) context.invalid(`replica ${id}: ${verdict[fault]} records ${fault}`);
  }
  if (totals.records === 0) context.invalid('nothing was acknowledged');
  return totals;
}

function percentiles(name: string, gaps: readonly number[]): Record<string, number> {
  return {
    [`${name}_p50_ms`]: percentile(gaps, 50),
    [`${name}_p99_ms`]: percentile(gaps, 99),
    [`${name}_max_ms`]: Math.max(...gaps),
  };
}

interface TrialContext {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly writer: SteadyWriter;
  readonly progress: (text: string) => void;
}

const place: TopicPartition = { topic: 'failover', partition: 0 };
const maxTransferAttempts = 3;

/**
 * Kills the leader. With `isController`, first moves leadership to the active controller's node.
 */
async function killTrial(scene: TrialContext, isController: boolean): Promise<number> {
  if (isController) await transferLeadership(scene, await activeController(scene));
  const node = await steadyLeader(scene);
  const gap = await measureGap(scene, async () => {
    await node.kill('SIGKILL');
    await scene.writer.waitForAcks(100);
  });
  node.start();
  return reportGap(scene, isController ? 'kill, active controller' : 'kill', gap);
}

/** Pauses the leader to simulate a hang, and resumes it once another node has taken over. */
async function pauseTrial(scene: TrialContext): Promise<number> {
  const node = await steadyLeader(scene);
  const gap = await measureGap(scene, async () => {
    node.pause();
    // Lets in-flight acknowledgements arrive, so that they are not mistaken for recovery.
    await new Promise((resolve) => setTimeout(resolve, 100));
    await scene.writer.waitForAcks(100);
  });
  node.resume();
  return reportGap(scene, 'pause', gap);
}

/** Transfers leadership to the next node of a healthy cluster. */
async function transferTrial(scene: TrialContext): Promise<number> {
  const node = await steadyLeader(scene);
  const gap = await measureGap(scene, async () => {
    await transferLeadership(scene, (node.id % 3) + 1);
    await scene.writer.waitForAcks(50);
  });
  return reportGap(scene, 'leadership transfer', gap);
}

/** Restarts the nodes one at a time, waiting for a full ISR after each. */
async function restartAll(scene: TrialContext): Promise<number> {
  await steadyLeader(scene);
  const gap = await measureGap(scene, async () => {
    for (const node of scene.cluster.nodes) {
      await node.kill('SIGTERM');
      node.start();
      await node.ready();
      await waitForLeader(scene.client, place, 3);
    }
    await scene.writer.waitForAcks(50);
  });
  return reportGap(scene, 'rolling restart', gap);
}

async function measureGap({ writer }: TrialContext, fault: () => Promise<void>): Promise<number> {
  writer.takeLongestGapMs();
  await fault();
  return writer.takeLongestGapMs();
}

/** Waits for a full ISR and steady acknowledgements, then returns the leader. */
async function steadyLeader({ cluster, client, writer }: TrialContext): Promise<ProcessNode> {
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  const leader = await waitForLeader(client, place, 3);
  await writer.waitForAcks(200);
  return cluster.node(leader);
}

/**
 * Makes `node` the leader. Retries, because a target that reports after the election's grace period
 * loses to another replica.
 */
async function transferLeadership({ client, progress }: TrialContext, node: number): Promise<void> {
  for (let attempt = 0; attempt < maxTransferAttempts; attempt++) {
    await waitForLeader(client, place, 3);
    const before = await partitionInfo(client, place);
    if (before.leader === node) return;
    await client.admin.electLeader(place, { leader: node });
    const after = await until(
      () => partitionInfo(client, place),
      ({ leader, leaderEpoch }) => leader !== undefined && leaderEpoch > before.leaderEpoch,
      `the leadership transfer to node ${node} completes`,
    );
    if (after.leader === node) return;
    progress(`leadership transfer to node ${node} elected node ${after.leader} instead`);
  }
  throw new Error(`node ${node} is not the leader after ${maxTransferAttempts} transfer attempts`);
}

async function activeController({ client }: TrialContext): Promise<number> {
  const { controller } = await until(
    () => client.admin.describeCluster({ timeoutMs: 1_000 }),
    (cluster) => cluster.controller !== undefined,
    'an active controller',
  );
  return controller ?? 0;
}

function reportGap({ progress }: TrialContext, what: string, gap: number): number {
  progress(`${what}: ${gap.toFixed(0)} ms`);
  return gap;
}
