/** What keeps replicas where they are, read from the metadata as the controllers read it. */
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { minInsyncReplicasOf, readTopicSettings } from '../../proto/model/topic-settings.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';

/** A replica that cannot leave its node at present. */
export interface KeptReplica {
  readonly topic: string;
  readonly partition: number;
  readonly replicas: readonly number[];
  /** Fenced nodes that would let it go if they came back; none: there are too few nodes. */
  readonly waitsFor: readonly number[];
}

/** What a broker leads and no other can take over at present. */
export interface HeldLeadership {
  readonly topic: string;
  readonly partition: number;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
}

export function isMoving({ adding, removing }: Partition): boolean {
  return adding.length + removing.length > 0;
}

/** Who is to hold the partition when all is done. */
export function wantedReplicas({ replicas, removing }: Partition): readonly NodeId[] {
  return replicas.filter((node) => !removing.includes(node));
}

/**
 * Fenced nodes without which a move does not go on. Without a leader any replica may be the one that is missing,
 * otherwise those that are to catch up. Once these have, nobody is dropped while too few of the others are in sync.
 */
export function waitsFor(
  { brokers }: ClusterView,
  { config }: TopicView,
  partition: Partition,
): readonly NodeId[] {
  const { leader, replicas, adding, isr } = partition;
  const fencedOf = (nodes: readonly NodeId[]) =>
    nodes.filter((node) => brokers.get(node)?.fenced !== false);
  if (leader === undefined) return fencedOf(replicas);
  if (adding.length > 0) return fencedOf(adding);
  const staying = wantedReplicas(partition);
  const inSync = staying.filter((node) => isr.includes(node)).length;
  const isEnough = inSync >= minInsyncReplicasOf(readTopicSettings(config), staying.length);
  return isEnough ? [] : fencedOf(staying);
}

/** What a broker that is removed holds, and no other can take over at present; nothing where moves are not told. */
export function keptReplicas(view: ClusterView, node: NodeId): KeptReplica[] {
  if (!view.tellsMoves) return [];
  return [...view.topicsById.values()].flatMap((topic) =>
    topic.partitions
      .filter(({ replicas }) => replicas.includes(node))
      .flatMap((partition) => {
        const waited = obstacle(view, topic, partition);
        if (waited === undefined) return [];
        const { partition: number, replicas } = partition;
        return [{ topic: topic.name, partition: number, replicas, waitsFor: waited }];
      }),
  );
}

/** Undefined: it moves, or its turn comes. */
function obstacle(
  view: ClusterView,
  topic: TopicView,
  partition: Partition,
): readonly NodeId[] | undefined {
  if (partition.leader === undefined) return waitsFor(view, topic, partition);
  if (isMoving(partition)) {
    const waited = waitsFor(view, topic, partition);
    return waited.length === 0 ? undefined : waited;
  }
  const others = [...view.brokers.values()].filter(
    ({ nodeId, draining }) => !draining && !partition.replicas.includes(nodeId),
  );
  return others.some(({ fenced }) => !fenced) ? undefined : others.map(({ nodeId }) => nodeId);
}

/** What a broker leads and no other replica may take over in order. */
export function withoutSuccessor(
  { topicsById, brokers }: ClusterView,
  node: NodeId,
): HeldLeadership[] {
  const mayLead = ({ adding, removing }: Partition, other: NodeId): boolean => {
    const broker = brokers.get(other);
    const isDropped = adding.length === 0 && removing.includes(other);
    return other !== node && broker?.fenced === false && !broker.draining && !isDropped;
  };
  return [...topicsById.values()].flatMap(({ name, partitions }) =>
    partitions
      .filter((one) => one.leader === node && !one.isr.some((other) => mayLead(one, other)))
      .map(({ partition, replicas, isr }) => ({ topic: name, partition, replicas, isr })),
  );
}
