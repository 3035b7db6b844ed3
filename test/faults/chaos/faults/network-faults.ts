/** Faults on peer links: full, one-way and partial partitions, and low bandwidth. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type FaultContext, othersThan } from './fault.ts';

export function isolate(context: FaultContext): Promise<void> {
  context.cluster.network.cutBoth(context.node, 'nodes');
  return healLater(context);
}

/** Blocks all traffic from the node. */
export function mute(context: FaultContext): Promise<void> {
  context.cluster.network.cut(context.node, 'nodes');
  return healLater(context);
}

/** Blocks all traffic to the node. */
export function deafen(context: FaultContext): Promise<void> {
  context.cluster.network.cut('nodes', context.node);
  return healLater(context);
}

/** Partitions two nodes from each other while the rest can still reach both. */
export function bridge(context: FaultContext): Promise<void> {
  const [first = 1, second = 2] = othersThan(context.cluster, context.node);
  context.cluster.network.cutBoth(first, second);
  return healLater(context);
}

export function slowLinks(context: FaultContext): Promise<void> {
  context.cluster.network.slow('nodes', context.node, '20KB/s');
  return healLater(context);
}

async function healLater({ cluster, durationMs }: FaultContext): Promise<void> {
  await sleep(durationMs);
  cluster.network.healAll();
}
