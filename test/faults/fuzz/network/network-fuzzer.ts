/**
 * Attacks all three ports of a real node while a producer writes to it. The node must stay up and
 * ready, keep its memory bounded and lose no record.
 */

import { connect } from '../../../../client/index.ts';
import { clusterId } from '../../../../proto/model/ids.ts';
import { readReplica, until } from '../../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../../tools/testing/steady-writer.ts';
import { ProcessCluster, type ProcessNode } from '../../../support/process-cluster.ts';
import { seededRandom } from '../random.ts';
import type { Attack, TargetNode } from './attack.ts';
import * as grpc from './grpc-attacks.ts';
import * as http from './http-attacks.ts';
import * as kafka from './kafka-attacks.ts';
import * as peer from './peer-attacks.ts';

export interface NetworkFuzzOptions {
  readonly seed: number;
  readonly seconds: number;
}

export interface NetworkFuzzReport {
  /** Number of attacks by name. */
  readonly attacks: ReadonlyMap<string, number>;
  readonly acknowledged: number;
  /** The longest interval without an acknowledgement. */
  readonly longestGapMs: number;
  /** Resident memory after the warm-up, at its peak and at the end. */
  readonly bytes: { readonly before: number; readonly peak: number; readonly after: number };
  /** Empty if the run passed. */
  readonly violations: readonly string[];
}

const attacks: Readonly<Record<string, Attack>> = {
  'grpc-messages': grpc.messages,
  'http2-frames': grpc.frames,
  'http2-resets': grpc.resets,
  'kafka-requests': kafka.requests,
  noise: grpc.noise,
  hellos: peer.hellos,
  'link-frames': peer.frames,
  'control-calls': peer.calls,
  'http-requests': http.requests,
};
const attackers = 6;
const place = { topic: 'kept', partition: 0 };
const MiB = 1024 * 1024;
const memory = { 'memory-bytes': String(64 * MiB) };
/** Allowed growth in resident memory after the warm-up. */
const maxGrowthBytes = 192 * MiB;
/** Generous, so that a busy machine does not fail the run. */
const readyWithinMs = 30_000;
const acknowledgesWithinMs = 60_000;

export async function fuzzNetwork({
  seed,
  seconds,
}: NetworkFuzzOptions): Promise<NetworkFuzzReport> {
  const cluster = await ProcessCluster.start({ nodes: 1, settings: memory });
  try {
    const node = cluster.node(1);
    const { pid } = node;
    await using client = await connect({ brokers: cluster.brokers });
    const config = { 'min.insync.replicas': '1' } as const;
    await client.admin.createTopic({
      ...{ name: place.topic, config },
      partitions: 1,
      replicationFactor: 1,
    });
    // The topic name that sample messages use.
    await client.admin.createTopic({ name: 'orders', partitions: 3 });
    const described = await client.admin.describeCluster();
    const target = describeTarget(node, described.clusterId);
    const writer = new SteadyWriter(client, { topic: place.topic });
    await writer.waitForAcks(50);
    const violations: string[] = [];
    const attackCounts = new Map<string, number>();
    const warmUp = await runRound(target, { seed: seed + 1_000_000, seconds: seconds / 4 }, node);
    const before = await residentBytes(node);
    writer.takeLongestGapMs();
    const measured = await runRound(target, { seed, seconds: (3 * seconds) / 4 }, node);
    const longestGapMs = writer.takeLongestGapMs();
    for (const round of [warmUp, measured]) {
      for (const [name, count] of round.attackCounts)
        attackCounts.set(name, (attackCounts.get(name) ?? 0) + count);
    }
    const after = await residentBytes(node);
    const peak = Math.max(after, measured.peak);
    if (peak - before > maxGrowthBytes)
      violations.push(`memory grew from ${before} to ${peak} bytes`);
    if (node.pid !== pid || !node.isRunning) violations.push('the node process exited');
    // Readiness polling would miss a node that is repeatedly fenced and unfenced.
    for await (const { reason } of client.admin.events({
      kind: 'broker-fenced',
      subject: 'broker 1',
    }))
      violations.push(`the node was fenced: ${reason}`);
    await writer.waitForAcks(50, acknowledgesWithinMs);
    await writer.stop();
    for (const [kind, count] of writer.failures) violations.push(`${count} sends failed: ${kind}`);
    const found = await readReplica(client, place);
    const { acknowledged, ...counts } = writer.history.check(found);
    for (const [kind, count] of Object.entries(counts))
      if (count > 0) violations.push(`${count} records ${kind}`);
    return {
      attacks: attackCounts,
      acknowledged,
      longestGapMs,
      bytes: { before, peak, after },
      violations,
    };
  } finally {
    await cluster.stop();
  }
}

interface Round {
  readonly attackCounts: ReadonlyMap<string, number>;
  readonly peak: number;
}

/** Runs concurrent attackers while polling the node's readiness and memory. */
async function runRound(
  target: TargetNode,
  { seed, seconds }: NetworkFuzzOptions,
  node: ProcessNode,
): Promise<Round> {
  const attackCounts = new Map<string, number>();
  const names = Object.keys(attacks);
  const end = performance.now() + seconds * 1_000;
  let peak = 0;
  const attacker = async (number: number): Promise<void> => {
    const random = seededRandom(seed * attackers + number);
    while (performance.now() < end) {
      const name = names[random.below(names.length)] ?? '';
      await attacks[name]?.(target, random);
      attackCounts.set(name, (attackCounts.get(name) ?? 0) + 1);
    }
  };
  const watcher = async (): Promise<void> => {
    while (performance.now() < end) {
      peak = Math.max(peak, await residentBytes(node));
      await new Promise((resolve) => setTimeout(resolve, 200));
    }
  };
  await Promise.all([watcher(), ...Array.from({ length: attackers }, (_, at) => attacker(at))]);
  return { attackCounts, peak };
}

/** Rejects with the end of the node's log if the node has exited or stays unready. */
function residentBytes(node: ProcessNode): Promise<number> {
  return until(
    async () => {
      await node.ready(readyWithinMs);
      return (await node.metric('process_resident_memory_bytes')) ?? 0;
    },
    (bytes) => bytes > 0,
    'the node to report its resident memory',
    readyWithinMs,
  );
}

function describeTarget(node: ProcessNode, cluster: string): TargetNode {
  const portOf = (address: string): number => Number(address.slice(address.lastIndexOf(':') + 1));
  return {
    grpcPort: portOf(node.grpc),
    peerPort: portOf(node.peer),
    httpPort: portOf(node.http),
    clusterId: clusterId(cluster),
    nodeId: node.id,
  };
}
