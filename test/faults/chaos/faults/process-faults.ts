/** Faults that kill, pause and restart processes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { spread } from './admin-faults.ts';
import { type FaultContext, reach, recoveryTimeoutMs, waitUntilHealthy } from './fault.ts';

/** Sends SIGKILL. On the lossy disk this also discards unflushed data. */
export async function killHard({ cluster, stats }: FaultContext, node: number): Promise<void> {
  await cluster.node(node).kill('SIGKILL');
  cluster.network.reset(node, 'nodes');
  stats.kills++;
}

export async function kill(context: FaultContext): Promise<void> {
  await killHard(context, context.node);
  await sleep(context.durationMs);
  context.cluster.node(context.node).start();
}

/** Keeps a node down until automatic repair has rebuilt all its replicas on the others. */
export async function outage(context: FaultContext): Promise<void> {
  const { cluster, client, node } = context;
  await killHard(context, node);
  await waitUntilHealthy(client, node);
  cluster.node(node).start();
  await cluster.node(node).ready(recoveryTimeoutMs);
  // Otherwise it would host nothing, and faults on it would test little.
  await spread(context);
  reach(context.stats, 'replicas rebuilt');
}

export async function restart({ cluster, node }: FaultContext): Promise<void> {
  await cluster.node(node).kill('SIGTERM');
  cluster.node(node).start();
}

/** Kills the node repeatedly, before it can finish starting. */
export async function restartLoop(context: FaultContext): Promise<void> {
  for (let time = 0; time < 3; time++)
    await kill({ ...context, durationMs: context.random.below(400) + 100 });
}

export async function hang({ cluster, node, durationMs }: FaultContext): Promise<void> {
  cluster.node(node).pause();
  await sleep(durationMs);
  cluster.node(node).resume();
}

export async function killAll(context: FaultContext): Promise<void> {
  const { cluster, durationMs } = context;
  await Promise.all(cluster.nodes.map(({ id }) => killHard(context, id)));
  for (const node of cluster.nodes) {
    node.start();
    await sleep(durationMs / 10);
  }
}

export async function rollingRestart({ cluster, client }: FaultContext): Promise<void> {
  for (const node of cluster.nodes) {
    await node.kill('SIGTERM');
    node.start();
    await waitUntilHealthy(client);
  }
}
