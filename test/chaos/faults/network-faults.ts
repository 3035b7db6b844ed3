/** Faults on peer links: full, one-way and partial partitions, and low bandwidth. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type FaultContext, othersThan } from './fault.ts';

export async function isolate({ cluster, node, durationMs }: FaultContext): Promise<void> {
  cluster.network.isolate(node, othersThan(cluster, node));
  await sleep(durationMs);
  cluster.network.heal();
}

/** Blocks all traffic from the node. */
export function mute(context: FaultContext): Promise<void> {
  return oneWay(context, (node, other) => [node, other]);
}

/** Blocks all traffic to the node. */
export function deafen(context: FaultContext): Promise<void> {
  return oneWay(context, (node, other) => [other, node]);
}

async function oneWay(
  { cluster, node, durationMs }: FaultContext,
  direction: (node: number, other: number) => readonly [number, number],
): Promise<void> {
  for (const other of othersThan(cluster, node)) cluster.network.hold(...direction(node, other));
  await sleep(durationMs);
  cluster.network.heal();
}

/** Partitions two nodes from each other while the rest can still reach both. */
export async function bridge({ cluster, node, durationMs }: FaultContext): Promise<void> {
  const [first = 1, second = 2] = othersThan(cluster, node);
  cluster.network.hold(first, second);
  cluster.network.hold(second, first);
  await sleep(durationMs);
  cluster.network.heal();
}

export async function slowLinks({ cluster, node, durationMs }: FaultContext): Promise<void> {
  for (const other of othersThan(cluster, node)) cluster.network.slow(other, node, 20_000);
  await sleep(durationMs);
  cluster.network.heal();
}
