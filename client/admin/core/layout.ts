/**
 * The planner's mutable draft of the replica assignment, with counts per topic and cluster-wide.
 *
 * Only active brokers are balanced. A fenced or drained broker keeps its replicas because it is
 * expected back, and a removal plans its own reassignments.
 */

import type { BrokerMachines } from '../../../proto/metadata/machines.ts';
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';

export interface DescribedBroker {
  readonly nodeId: NodeId;
  readonly rack: string;
  readonly machine?: string | undefined;
  /** Not fenced, drained or being removed. */
  readonly isServing: boolean;
  /** The load beyond which balancing by size gives the broker nothing more, if known. */
  readonly maxBytes?: number | undefined;
}

export interface DescribedPartition {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** The replicas after any running reassignment completes, preferred leader first. */
  readonly replicas: readonly NodeId[];
  /** The partition has a leader to copy from, or soon will, and is not being reassigned. */
  readonly canMove: boolean;
  /** The local size of one replica, if known. */
  readonly bytes?: number | undefined;
}

export interface DescribedCluster {
  readonly brokers: readonly DescribedBroker[];
  /** The partitions of each topic. */
  readonly topics: readonly (readonly DescribedPartition[])[];
}

/** A counter per broker. */
export class Counts {
  readonly #byNode = new Map<NodeId, number>();

  get(nodeId: NodeId): number {
    return this.#byNode.get(nodeId) ?? 0;
  }

  add(nodeId: NodeId, count: number): void {
    this.#byNode.set(nodeId, this.get(nodeId) + count);
  }
}

export interface BrokerLoad {
  readonly replicas: Counts;
  /** Preferred leaderships. */
  readonly leaders: Counts;
  readonly bytes: Counts;
}

export interface PartitionDraft {
  readonly described: DescribedPartition;
  replicas: readonly NodeId[];
}

export interface TopicDraft extends BrokerLoad {
  readonly partitions: readonly PartitionDraft[];
}

export interface Layout extends BrokerLoad {
  readonly serving: readonly NodeId[];
  readonly racks: ReadonlyMap<NodeId, string>;
  readonly maxBytes: ReadonlyMap<NodeId, number | undefined>;
  readonly machines: BrokerMachines<NodeId>;
  readonly topics: readonly TopicDraft[];
}

/** Creates a draft of the current assignment. */
export function createLayout({ brokers, topics }: DescribedCluster): Layout {
  const clusterLoad = emptyLoad();
  return {
    ...clusterLoad,
    serving: brokers.filter(({ isServing }) => isServing).map(({ nodeId }) => nodeId),
    racks: new Map(brokers.map(({ nodeId, rack }) => [nodeId, rack])),
    maxBytes: new Map(brokers.map(({ nodeId, maxBytes }) => [nodeId, maxBytes])),
    machines: new Map(brokers.map((broker) => [broker.nodeId, broker])),
    topics: topics.map((partitions) => {
      const topicLoad = emptyLoad();
      for (const described of partitions)
        for (const load of [topicLoad, clusterLoad]) count(load, described, described.replicas, 1);
      return {
        ...topicLoad,
        partitions: partitions.map((described) => ({ described, replicas: described.replicas })),
      };
    }),
  };
}

/** Sets a partition's replicas and updates the counts. */
export function assignReplicas(
  layout: Layout,
  topic: TopicDraft,
  partition: PartitionDraft,
  replicas: readonly NodeId[],
): void {
  for (const load of [topic, layout]) {
    count(load, partition.described, partition.replicas, -1);
    count(load, partition.described, replicas, 1);
  }
  partition.replicas = replicas;
}

/** Whether the draft changes the partition's replicas or their order. */
export function isMoved({ described, replicas }: PartitionDraft): boolean {
  return replicas.some((nodeId, i) => nodeId !== described.replicas[i]);
}

function emptyLoad(): BrokerLoad {
  return { replicas: new Counts(), leaders: new Counts(), bytes: new Counts() };
}

function count(
  { replicas, leaders, bytes }: BrokerLoad,
  partition: DescribedPartition,
  nodes: readonly NodeId[],
  delta: 1 | -1,
): void {
  for (const nodeId of nodes) {
    replicas.add(nodeId, delta);
    bytes.add(nodeId, delta * (partition.bytes ?? 0));
  }
  if (nodes[0] !== undefined) leaders.add(nodes[0], delta);
}
