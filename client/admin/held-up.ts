/** What keeps replicas where they are, read from the metadata as the controllers read it. */
import type { Partition } from '../../proto/generated/highwater/v1/metadata.ts';
import { mayKeepLead, stayingReplicas } from '../../proto/metadata/eligibility.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import {
  effectiveMinIsr,
  effectiveSemiSyncReplicas,
  readTopicSettings,
} from '../../proto/model/topic-settings.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';

/** A replica that cannot leave its node at present. */
export interface KeptReplica {
  readonly topic: string;
  readonly partition: number;
  readonly replicas: readonly number[];
  /** Fenced nodes that would let it go if they came back; none, and no hindrance: there are too few nodes. */
  readonly waitsFor: readonly number[];
  /** What else keeps it, in words. */
  readonly hindrance?: string | undefined;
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

/** Fenced nodes without which a move does not go on. */
export function waitsFor(
  { brokers }: ClusterView,
  topic: TopicView,
  partition: Partition,
): readonly NodeId[] {
  return awaited(topic, partition).filter((node) => brokers.get(node)?.fenced !== false);
}

/** Those of the nodes whose disks are `full` without which a move does not go on. */
export function waitsForRoom(
  topic: TopicView,
  partition: Partition,
  full: readonly NodeId[],
): readonly NodeId[] {
  return awaited(topic, partition).filter((node) => full.includes(node));
}

/**
 * Who has to come for a move to go on. Without a leader any replica may be the one that is missing, otherwise
 * those that are to catch up. Once these have, nobody is dropped while too few of the others are in sync.
 */
export function awaited({ config }: TopicView, partition: Partition): readonly NodeId[] {
  const { leader, replicas, adding, removing, isr } = partition;
  if (leader === undefined) return replicas;
  const behind = (nodes: readonly NodeId[]) => nodes.filter((node) => !isr.includes(node));
  if (adding.length > 0) return behind(adding);
  const staying = stayingReplicas(partition);
  const inSync = staying.length - behind(staying).length;
  const settings = readTopicSettings(config);
  // Whether semi-sync is in use is not told. Where it is not, a move whose leader stays has ended with the minimum.
  const isSettling = removing.length > 0 && !removing.includes(leader);
  const k = isSettling ? effectiveSemiSyncReplicas(settings, staying.length) : 0;
  const isEnough = inSync >= Math.max(effectiveMinIsr(settings, staying.length), k);
  return isEnough ? [] : behind(staying);
}

/** What holds a move up and is no fenced node, in words. `full`: the nodes whose disks take nothing. */
export function hindranceOf(
  { brokers }: ClusterView,
  topic: TopicView,
  partition: Partition,
  full: readonly NodeId[],
): string | undefined {
  const { leader, adding, removing } = partition;
  if (leader === undefined)
    return `has no leader: highwater cluster elect ${topic.name}/${partition.partition} --dry-run tells what its replicas have`;
  if (!isMoving(partition)) return undefined;
  const crowded = waitsForRoom(topic, partition, full);
  if (crowded.length > 0) return `waits for room on the disk of node ${crowded.join(', ')}`;
  if (adding.length > 0 || !removing.includes(leader)) return undefined;
  const heirs = stayingReplicas(partition).filter((node) => brokers.get(node)?.fenced === false);
  const areDrained = heirs.length > 0 && heirs.every((node) => brokers.get(node)?.draining);
  return areDrained ? `waits for node ${heirs.join(', ')} to lead, which is drained` : undefined;
}

/** What a broker that is removed holds, and no other can take over at present; nothing where moves are not told. */
export function keptReplicas(
  view: ClusterView,
  node: NodeId,
  full: readonly NodeId[] = [],
): KeptReplica[] {
  if (!view.reportsReassignments) return [];
  return [...view.topicsById.values()].flatMap((topic) =>
    topic.partitions
      .filter(({ replicas }) => replicas.includes(node))
      .flatMap((partition) => {
        const waited = obstacle(view, topic, partition);
        const hindrance = hindranceOf(view, topic, partition, full);
        if (waited === undefined && hindrance === undefined) return [];
        const { partition: number, replicas } = partition;
        return [
          { topic: topic.name, partition: number, replicas, waitsFor: waited ?? [], hindrance },
        ];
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

/** What a broker leads, or may get back, and no other replica may take over in order. */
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
      .filter((one) => mayKeepLead(one, node, brokers.get(node)?.fenced !== false))
      // An election may wait for a dead broker for ever.
      .filter((one) => one.leader === undefined || !one.isr.some((other) => mayLead(one, other)))
      .map(({ partition, replicas, isr }) => ({ topic: name, partition, replicas, isr })),
  );
}
