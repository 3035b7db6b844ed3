/**
 * The machine rule: two replicas of a partition are never placed on the same machine (rule one-replica-per-machine).
 * Controllers enforce it, and clients follow it when they plan reassignments.
 *
 * A broker can still restart on another machine, next to other replicas of its partitions. Those
 * replicas are *colocated*. That is reported but tolerated, since refusing the broker would leave
 * even fewer copies.
 */

/** Brokers by node ID. One without a `machine` is a machine of its own. */
export interface BrokerMachines<Id> {
  get(node: Id): { readonly machine?: string | undefined } | undefined;
}

/** Counts the machines that `nodes` run on. */
export function countMachines<Id>(brokers: BrokerMachines<Id>, nodes: readonly Id[]): number {
  return new Set(nodes.map((node) => brokers.get(node)?.machine ?? node)).size;
}

/** Returns another broker among `nodes` that runs on the same machine as `node`. */
export function findNeighbor<Id>(
  brokers: BrokerMachines<Id>,
  nodes: readonly Id[],
  node: Id,
): Id | undefined {
  const machine = brokers.get(node)?.machine;
  if (machine === undefined) return undefined;
  return nodes.find((other) => other !== node && brokers.get(other)?.machine === machine);
}

/** Whether `node` may be added to `replicas`: neither it nor its machine holds one of them. */
export function mayHostReplica<Id>(
  brokers: BrokerMachines<Id>,
  replicas: readonly Id[],
  node: Id,
): boolean {
  return !replicas.includes(node) && findNeighbor(brokers, replicas, node) === undefined;
}

/** Lists the replicas that share their machine with another. */
export function colocatedReplicas<Id>(brokers: BrokerMachines<Id>, replicas: readonly Id[]): Id[] {
  return replicas.filter((node) => findNeighbor(brokers, replicas, node) !== undefined);
}
