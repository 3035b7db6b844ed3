/**
 * The client's cached metadata, built by applying the updates that brokers push.
 *
 * Invariant: a partition's leader epoch never decreases, nor does its partition epoch within a
 * leader epoch, whichever broker sent the update (rule client-epochs-never-decrease).
 */
import type {
  Broker,
  MetadataUpdate,
  Partition,
  Topic,
} from '../../proto/generated/highwater/v1/metadata.ts';
import type { NodeId, PartitionNumber, TopicId, TopicPartition } from '../../proto/model/ids.ts';
import { formatHostPort } from '../../proto/model/network/host-port.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';

/** One topic as the client sees it. */
export interface TopicView {
  readonly topicId: TopicId;
  readonly name: string;
  readonly isInternal: boolean;
  /** Indexed by partition number, without gaps. */
  readonly partitions: readonly Partition[];
  readonly config: ReadonlyMap<string, string>;
  /** The cluster-wide defaults that the topic follows. */
  readonly defaults?: ReadonlyMap<string, string> | undefined;
}

/** An immutable snapshot. Each update creates a new view that shares the unchanged parts. */
export interface ClusterView {
  readonly clusterId: string;
  readonly revision: Revision;
  readonly brokers: ReadonlyMap<NodeId, Broker>;
  readonly topicsById: ReadonlyMap<TopicId, TopicView>;
  readonly topicsByName: ReadonlyMap<string, TopicView>;
  readonly controller: NodeId | undefined;
}

export const emptyView: ClusterView = {
  clusterId: '',
  revision: revision(0),
  brokers: new Map(),
  topicsById: new Map(),
  topicsByName: new Map(),
  controller: undefined,
};

/** Returns the updated view, or the same object if the update contains nothing new. */
export function applyUpdate(view: ClusterView, update: MetadataUpdate): ClusterView {
  if (update.revision < view.revision) return view;
  const { controller = view.controller } = update;
  // A liveness check is answered with an update at the current revision.
  const isKnown = update.revision === view.revision && controller === view.controller;
  if (isKnown && !update.isSnapshot) return view;
  const brokers = new Map(update.isSnapshot ? [] : view.brokers);
  for (const broker of update.brokers) brokers.set(broker.nodeId, broker);
  for (const node of update.removedBrokers) brokers.delete(node);
  const topicsById = new Map(update.isSnapshot ? [] : view.topicsById);
  for (const id of update.deletedTopics) topicsById.delete(id);
  for (const topic of update.topics) {
    // A large topic arrives in several pieces. A snapshot keeps no earlier partitions, because
    // recovery from a lost quorum may have dropped them.
    topicsById.set(topic.topicId, mergeTopic(topicsById.get(topic.topicId), topic));
  }
  return {
    clusterId: update.clusterId === '' ? view.clusterId : update.clusterId,
    revision: update.revision,
    brokers,
    topicsById,
    topicsByName: new Map(Array.from(topicsById.values(), (topic) => [topic.name, topic])),
    controller,
  };
}

/** Returns a partition and the broker that leads it, or undefined if it has no leader. */
export function leaderOf(
  view: ClusterView,
  topicId: TopicId,
  partition: PartitionNumber,
): { readonly broker: Broker; readonly partition: Partition } | undefined {
  const found = view.topicsById.get(topicId)?.partitions[partition];
  if (found?.leader === undefined) return undefined;
  const broker = view.brokers.get(found.leader);
  return broker === undefined ? undefined : { broker, partition: found };
}

/** The `host:port` on which a broker accepts clients. */
export function addressOf(broker: { readonly host: string; readonly port: number }): string {
  return formatHostPort(broker);
}

function mergeTopic(before: TopicView | undefined, topic: Topic): TopicView {
  const partitions = [...(before?.partitions ?? [])];
  for (const partition of topic.partitions) {
    const known = partitions[partition.partition];
    if (known === undefined || isNewer(partition, known))
      partitions[partition.partition] = partition;
  }
  const { topicId, name, internal, config } = topic;
  return {
    topicId,
    name,
    isInternal: internal,
    partitions,
    config,
    defaults: topic.defaults?.config,
  };
}

function isNewer(candidate: Partition, known: Partition): boolean {
  if (candidate.leaderEpoch !== known.leaderEpoch) return candidate.leaderEpoch > known.leaderEpoch;
  return candidate.partitionEpoch >= known.partitionEpoch;
}

/** Formats a partition as `orders/3`. */
export function formatPartition(ref: TopicPartition): string {
  return `${ref.topic}/${ref.partition}`;
}

const maxListedNames = 5;

/** Lists the first few names, followed by "and N more". */
export function abbreviateList(names: readonly string[]): string {
  const more = names.length > maxListedNames ? ` and ${names.length - maxListedNames} more` : '';
  return `${names.slice(0, maxListedNames).join(', ')}${more}`;
}
