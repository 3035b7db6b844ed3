/**
 * Which brokers hold which partitions, as a draft that can be changed and counted: within each topic and in
 * all. Only brokers that serve have a share. What the others hold stays theirs: one that is drained or down
 * comes back to it, and a removal makes its own moves.
 */
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';

export interface DescribedBroker {
  readonly node: NodeId;
  readonly rack: string;
  /** Neither fenced nor on its way out. */
  readonly isServing: boolean;
}

export interface DescribedPartition {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** Who is to hold it once all is done that runs; the preferred leader first. */
  readonly replicas: readonly NodeId[];
  /** It has a leader or is about to, from which a new replica could copy, and is not on the move already. */
  readonly canMove: boolean;
}

export interface DescribedCluster {
  readonly brokers: readonly DescribedBroker[];
  /** The partitions of each topic. */
  readonly topics: readonly (readonly DescribedPartition[])[];
}

/** How many replicas, or how many first replicas, each broker has. */
export class Counts {
  readonly #byNode = new Map<NodeId, number>();

  of(node: NodeId): number {
    return this.#byNode.get(node) ?? 0;
  }

  add(node: NodeId, count: number): void {
    this.#byNode.set(node, this.of(node) + count);
  }
}

export interface Holdings {
  readonly replicas: Counts;
  /** Preferred leaderships. */
  readonly leaders: Counts;
}

export interface PartitionDraft {
  readonly described: DescribedPartition;
  replicas: readonly NodeId[];
}

export interface TopicDraft extends Holdings {
  readonly partitions: readonly PartitionDraft[];
}

export interface Layout extends Holdings {
  readonly serving: readonly NodeId[];
  readonly racks: ReadonlyMap<NodeId, string>;
  readonly topics: readonly TopicDraft[];
}

/** The cluster as it is. */
export function layoutOf({ brokers, topics }: DescribedCluster): Layout {
  const all = noHoldings();
  return {
    ...all,
    serving: brokers.filter(({ isServing }) => isServing).map(({ node }) => node),
    racks: new Map(brokers.map(({ node, rack }) => [node, rack])),
    topics: topics.map((partitions) => {
      const own = noHoldings();
      for (const { replicas } of partitions)
        for (const holdings of [own, all]) count(holdings, replicas, 1);
      return {
        ...own,
        partitions: partitions.map((described) => ({ described, replicas: described.replicas })),
      };
    }),
  };
}

/** Places a partition elsewhere. */
export function place(
  layout: Layout,
  topic: TopicDraft,
  partition: PartitionDraft,
  replicas: readonly NodeId[],
): void {
  for (const holdings of [topic, layout]) {
    count(holdings, partition.replicas, -1);
    count(holdings, replicas, 1);
  }
  partition.replicas = replicas;
}

/** Whether the draft has other replicas than the cluster, or has them in another order. */
export function isMoved({ described, replicas }: PartitionDraft): boolean {
  return replicas.some((node, i) => node !== described.replicas[i]);
}

function noHoldings(): Holdings {
  return { replicas: new Counts(), leaders: new Counts() };
}

function count({ replicas, leaders }: Holdings, nodes: readonly NodeId[], by: 1 | -1): void {
  for (const node of nodes) replicas.add(node, by);
  if (nodes[0] !== undefined) leaders.add(nodes[0], by);
}
