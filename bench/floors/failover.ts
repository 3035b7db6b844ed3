/**
 * Measures how long a producer gets no acknowledgement when its leader is killed or paused, and checks
 * that no record is lost or duplicated. Each trial starts with a full ISR.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../client/index.ts';
import type { Figures } from '../../tools/bench/result.ts';
import {
  partitionInfo,
  readReplica,
  until,
  waitForLeader,
} from '../../tools/testing/cluster-view.ts';
import type { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import type { ProcessNode } from '../../tools/testing/process-node.ts';
import { SteadyWriter } from '../../tools/testing/steady-writer.ts';
import { type Bench, startHighwater } from '../bench.ts';

interface Scene {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly writer: SteadyWriter;
}

const place = { topic: 'failover', partition: 0 };
const everyMs = 2;
const maxTransferAttempts = 3;

export const failoverBench: Bench = {
  purpose: 'The longest gap between acknowledgements when a leader dies or hangs.',
  async measure(context) {
    const { run, isQuick, scale } = context;
    // The repeated pauses would count as flapping.
    await using local = await startHighwater(context, { settings: { 'auto-degrade': 'off' } });
    await using client = await connect(local.connectOptions);
    await client.admin.createTopic({ name: place.topic, partitions: 1, replicationFactor: 3 });
    const writer = new SteadyWriter(client, { topic: place.topic, everyMs });
    const scene = { cluster: local.processes, client, writer };
    const trials = Math.ceil((isQuick ? 6 : 21) * scale);
    let kills = 0;
    await run.measure(trials, { kill: () => kill(scene, kills++ % 3 === 0) });
    await run.measure(trials, { pause: () => pause(scene) });
    await writer.stop();
    for (const { id } of scene.cluster.nodes) {
      const verdict = writer.history.check(await readReplica(client, place, id));
      run.record('replicas', { ...verdict, failed_sends: writer.failed });
      if (
        verdict.unexpected + verdict.damaged + verdict.misplaced > 0 ||
        verdict.acknowledged === 0
      )
        run.invalid(`replica ${id} has the wrong records: ${JSON.stringify(verdict)}`);
    }
    return {
      Load: `100 B every ${everyMs} ms at acks=all. Every third killed leader is also the active controller.`,
      Settings: 'the defaults, except auto-degrade=off',
    };
  },
};

async function kill(scene: Scene, isController: boolean): Promise<Figures> {
  if (isController) await transferLeadership(scene, await activeController(scene));
  const node = await steadyLeader(scene);
  await node.kill('SIGKILL');
  await scene.writer.waitForAcks(100);
  node.start();
  return { gap_ms: scene.writer.takeLongestGapMs() };
}

/** Resumes the leader once another node has taken over. */
async function pause(scene: Scene): Promise<Figures> {
  const node = await steadyLeader(scene);
  node.pause();
  // Lets in-flight acknowledgements arrive, so that they are not mistaken for recovery.
  await sleep(100);
  await scene.writer.waitForAcks(100);
  node.resume();
  return { gap_ms: scene.writer.takeLongestGapMs() };
}

/** Waits for a full ISR and steady acknowledgements, forgets earlier gaps, and returns the leader. */
async function steadyLeader({ cluster, client, writer }: Scene): Promise<ProcessNode> {
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  const leader = await waitForLeader(client, place, 3);
  await writer.waitForAcks(200);
  writer.takeLongestGapMs();
  return cluster.node(leader);
}

/**
 * Makes `node` the leader. Retries, because a target that reports after the election's grace period
 * loses to another replica.
 */
async function transferLeadership({ client }: Scene, node: number): Promise<void> {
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
  }
  throw new Error(`node ${node} is not the leader after ${maxTransferAttempts} transfer attempts`);
}

async function activeController({ client }: Scene): Promise<number> {
  const { controller } = await until(
    () => client.admin.describeCluster({ timeoutMs: 1_000 }),
    (cluster) => cluster.controller !== undefined,
    'an active controller',
  );
  return controller ?? 0;
}
