/** Plans the replica sets for a new replication factor. It only adds or only removes replicas. */
import { findNeighbor, mayHostReplica } from '../../../proto/metadata/machines.ts';

interface Broker {
  readonly nodeId: number;
  readonly rack: string;
  readonly machine?: string | undefined;
  readonly isServing: boolean;
  /** The number of replicas on the broker, across all topics. */
  readonly replicas: number;
}

interface Placement {
  readonly partition: number;
  readonly leader: number | undefined;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
}

/**
 * New replicas go to an unused machine, in the least used rack, on the least loaded broker. Removal
 * takes replicas outside the ISR first, then those that share a machine, then those in the most
 * used rack, and never the leader. A partition stays below `factor` if too few machines are
 * serving.
 */
export function planReplicationFactor(
  brokers: readonly Broker[],
  partitions: readonly Placement[],
  factor: number,
): { partition: number; from: readonly number[]; to: readonly number[] }[] {
  const byId = new Map(brokers.map((broker) => [broker.nodeId, broker]));
  const loads = new Map(brokers.map(({ nodeId, replicas }) => [nodeId, replicas]));
  const serving = brokers.filter(({ isServing }) => isServing).map(({ nodeId }) => nodeId);
  const load = (nodeId: number): number => loads.get(nodeId) ?? 0;
  return partitions
    .filter(({ replicas }) => replicas.length !== factor)
    .map(({ partition, leader, replicas, isr }) => {
      let to = [...replicas];
      const inRack = (nodeId: number): number =>
        to.filter((other) => byId.get(other)?.rack === byId.get(nodeId)?.rack).length;
      const sharing = (nodeId: number): number =>
        Number(findNeighbor(byId, to, nodeId) !== undefined);
      const byUsage = (a: number, b: number): number =>
        sharing(a) - sharing(b) || inRack(a) - inRack(b) || load(a) - load(b);
      const bySync = (a: number, b: number): number =>
        Number(isr.includes(a)) - Number(isr.includes(b));
      const isAddingReplicas = to.length < factor;
      while (to.length !== factor) {
        const [chosen] = isAddingReplicas
          ? serving.filter((nodeId) => mayHostReplica(byId, to, nodeId)).sort(byUsage)
          : to.filter((nodeId) => nodeId !== leader).sort((a, b) => bySync(a, b) || byUsage(b, a));
        if (chosen === undefined) break;
        to = isAddingReplicas ? [...to, chosen] : to.filter((nodeId) => nodeId !== chosen);
        loads.set(chosen, load(chosen) + (isAddingReplicas ? 1 : -1));
      }
      return { partition, from: replicas, to };
    });
}
