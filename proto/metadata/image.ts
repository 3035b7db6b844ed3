/**
 * The metadata image: the immutable state of the cluster at one revision, built by replaying
 * committed records. Images share unchanged parts, so keeping and comparing several is cheap.
 */

import type {
  BrokerIntent,
  BrokerRegistered,
  Degradation,
  PartitionState,
  RequestDone,
  Voter,
} from '../generated/highwater/metadata/v1/records.ts';
import type { Acl } from '../model/access/acls.ts';
import type { RouteOwner, User } from '../model/access/users.ts';
import {
  type ClusterId,
  type NodeId,
  type PartitionNumber,
  type ProducerId,
  producerId,
  type TopicId,
  type TopicIdPartition,
} from '../model/ids.ts';
import type { StateCharge } from '../model/limits/client-state.ts';
import { limits } from '../model/limits/limits.ts';
import type { Quota } from '../model/limits/quotas.ts';
import { type BrokerEpoch, type Revision, revision } from '../model/offset.ts';
import { allBrokers, lockEpochSetting } from '../model/settings/broker-settings.ts';
import type { QueueSettings } from '../model/settings/queue-settings.ts';
import { noDefaults } from '../model/settings/topic-defaults.ts';
import { readTopicSettings, type TopicSettings } from '../model/settings/topic-settings.ts';
import { emptyHistory, type History } from './history.ts';
import { countMachines } from './machines.ts';
import { PersistentMap } from './persistent-map.ts';
import { normalizeTopicName } from './topic-name.ts';

export interface MetadataImage {
  /** The Raft log index of the last applied change. */
  readonly revision: Revision;
  /** Undefined until the cluster is bootstrapped. */
  readonly clusterId: ClusterId | undefined;
  readonly featureLevel: number;
  /** Empty until the first change with a digest. Those of version 0.1.0 have none. */
  readonly history: History;
  readonly voters: readonly Voter[];
  readonly brokers: PersistentMap<NodeId, BrokerImage>;
  /** Dynamic broker settings, by node ID or `allBrokers`. */
  readonly brokerConfigs: PersistentMap<number, ReadonlyMap<string, string>>;
  /** The settings of `allBrokers` that topics inherit, under the names that topics use. */
  readonly topicDefaults: ReadonlyMap<string, string>;
  readonly topics: PersistentMap<TopicId, TopicImage>;
  /** Topic IDs by normalized name. The ID, not the name, identifies a topic (rule topics-have-uuids). */
  readonly topicIds: PersistentMap<string, TopicId>;
  /** Replica counts by broker. Brokers without replicas are absent. */
  readonly hosting: PersistentMap<NodeId, Hosting>;
  readonly partitionCount: number;
  /** The number of partitions without a leader. Each has an election in progress. */
  readonly leaderlessCount: number;
  /** The first producer ID that has not been allocated (rule producer-ids-never-reused). */
  readonly nextProducerId: ProducerId;
  readonly requests: RequestMemory;
  /** ACLs by `aclKey`. */
  readonly acls: PersistentMap<string, Acl>;
  /** Users by name. */
  readonly users: PersistentMap<string, User>;
  /** Quotas by principal, such as `User:shop`. */
  readonly quotas: PersistentMap<string, Quota>;
  /** Queues by name. */
  readonly queues: PersistentMap<string, QueueImage>;
  /** The explicit settings of the consumer groups that have any, by group name. */
  readonly groupConfigs: PersistentMap<string, GroupConfigImage>;
}

/** The latest incarnation (process) of a registered broker. */
export interface BrokerImage
  extends Omit<BrokerRegistered, 'storedEpoch' | 'brokerEpoch' | 'storageStamp'> {
  /** The revision of the registration, so unique and increasing (rule broker-epochs-increase). */
  readonly brokerEpoch: BrokerEpoch;
  /** The epoch of the last unfenced incarnation, which the data directory is known to hold. */
  readonly storedEpoch: BrokerEpoch | undefined;
  /** A counter that the broker stores periodically. A lower value reveals a rolled-back disk. */
  readonly storageStamp: number;
  /** A `stopping` broker still serves, but gives up its leaderships and joins no ISR. */
  readonly state: 'fenced' | 'active' | 'stopping';
  /** The state that an operator requested. It survives restarts. */
  readonly intent: BrokerIntent;
  /** Set while the cluster routes around this broker. */
  readonly degradation?: Degradation | undefined;
}

export interface TopicImage {
  readonly topicId: TopicId;
  readonly name: string;
  readonly isInternal: boolean;
  /** Explicitly configured settings, as strings. */
  readonly config: ReadonlyMap<string, string>;
  /** All settings, parsed and with defaults applied. */
  readonly settings: TopicSettings;
  /** Set once tiering has been turned off. Each value has an archive of its own in the bucket. */
  readonly tierEpoch?: number | undefined;
  readonly partitions: PersistentMap<PartitionNumber, PartitionState>;
}

export interface QueueImage {
  readonly name: string;
  /** A UUID that distinguishes this queue from deleted ones of the same name. */
  readonly queueId: string;
  /** Explicitly configured settings, as strings. */
  readonly config: ReadonlyMap<string, string>;
  /** All settings, parsed and with defaults applied. */
  readonly settings: QueueSettings;
  /** The size of the settings. Their owner created the queue, and is charged for its partitions too. */
  readonly charge: StateCharge;
  /** Undefined without a dead-letter topic. */
  readonly routeOwner?: RouteOwner | undefined;
  /** The ID that each topic in `queue.topics` had when it was added there. */
  readonly topicIds: ReadonlyMap<string, string>;
}

export interface GroupConfigImage {
  readonly config: ReadonlyMap<string, string>;
  readonly charge: StateCharge;
}

/** Counts of the partitions that one broker hosts. */
export interface Hosting {
  readonly replicas: number;
  readonly leaders: number;
  /** Partitions with this broker as their preferred leader. */
  readonly preferred: number;
  /** Replicas on this broker, by topic. */
  readonly topics: PersistentMap<TopicId, number>;
  /** The `preferred` partitions, counted by their second replica. */
  readonly secondReplicas: PersistentMap<NodeId, number>;
}

/** Responses to applied admin requests, so that a retry gets the same response (rule metadata-through-brokers). */
interface RequestMemory {
  readonly byId: PersistentMap<string, RememberedRequest>;
  /** Request IDs in commit order, keyed by a counter that runs from `first` to `next - 1`. */
  readonly order: PersistentMap<number, string>;
  readonly first: number;
  readonly next: number;
}

export interface RememberedRequest {
  readonly response: RequestDone['response'];
  readonly revision: Revision;
}

export const emptyImage: MetadataImage = Object.freeze({
  revision: revision(0),
  clusterId: undefined,
  featureLevel: 0,
  history: emptyHistory,
  voters: [],
  brokers: PersistentMap.empty<NodeId, BrokerImage>(),
  brokerConfigs: PersistentMap.empty<number, ReadonlyMap<string, string>>(),
  topicDefaults: noDefaults,
  topics: PersistentMap.empty<TopicId, TopicImage>(),
  topicIds: PersistentMap.empty<string, TopicId>(),
  hosting: PersistentMap.empty<NodeId, Hosting>(),
  partitionCount: 0,
  leaderlessCount: 0,
  nextProducerId: producerId(0),
  acls: PersistentMap.empty<string, Acl>(),
  users: PersistentMap.empty<string, User>(),
  quotas: PersistentMap.empty<string, Quota>(),
  queues: PersistentMap.empty<string, QueueImage>(),
  groupConfigs: PersistentMap.empty<string, GroupConfigImage>(),
  requests: {
    byId: PersistentMap.empty<string, RememberedRequest>(),
    order: PersistentMap.empty<number, string>(),
    first: 0,
    next: 0,
  },
});

/** A broker's own value of a dynamic setting, or else the value set for all brokers. */
export function brokerSetting(
  { brokerConfigs }: MetadataImage,
  node: NodeId,
  name: string,
): string | undefined {
  return brokerConfigs.get(node)?.get(name) ?? brokerConfigs.get(allBrokers)?.get(name);
}

export const defaultReplicationFactor = 3;

/** The value of a dynamic setting that is set for all brokers. */
export function clusterSetting({ brokerConfigs }: MetadataImage, name: string): string | undefined {
  return brokerConfigs.get(allBrokers)?.get(name);
}

/** What is added to the leader epochs of `__locks` to make the epochs of lock tokens. */
export function lockEpochBase(image: MetadataImage): number {
  return Number(clusterSetting(image, lockEpochSetting) ?? 0);
}

/** The cluster-wide defaults that a topic follows. A coordinator's state must not depend on them. */
export function defaultsFor(
  { topicDefaults }: Pick<MetadataImage, 'topicDefaults'>,
  { isInternal }: Pick<TopicImage, 'isInternal'>,
): ReadonlyMap<string, string> {
  return isInternal ? noDefaults : topicDefaults;
}

/** Returns the topics that follow the cluster-wide defaults, with their settings under new ones. */
export function topicsUnderDefaults(
  { topics }: Pick<MetadataImage, 'topics'>,
  defaults: ReadonlyMap<string, string>,
): { readonly before: TopicImage; readonly after: TopicImage }[] {
  // Many topics have equal configs, and parsing each of 100,000 would stall the node.
  const parsed = new Map<string, TopicSettings>();
  const followers = topics.values().filter(({ isInternal }) => !isInternal);
  return followers.map((before) => {
    const key = before.config.size === 0 ? '' : JSON.stringify([...before.config]);
    const settings = parsed.getOrInsertComputed(key, () =>
      readTopicSettings(before.config, defaults),
    );
    return { before, after: { ...before, settings } };
  });
}

/** The partition count of a topic that is created without one. */
export function defaultPartitionCount(image: MetadataImage): number {
  return Number(clusterSetting(image, 'num.partitions') ?? 1);
}

/** The replication factor of a topic that is created without one. Small clusters get fewer. */
export function defaultReplicaCount(image: MetadataImage, isInternal = false): number {
  const configured = clusterSetting(image, 'default.replication.factor');
  if (configured !== undefined && !isInternal) return Number(configured);
  return Math.max(1, Math.min(defaultReplicationFactor, remainingMachineCount(image)));
}

/** Counts the machines with a broker that is not being removed: the most replicas that fit. */
export function remainingMachineCount({ brokers }: Pick<MetadataImage, 'brokers'>): number {
  const remaining = brokers.values().filter(({ intent }) => intent !== 'remove');
  return countMachines(
    brokers,
    remaining.map(({ nodeId }) => nodeId),
  );
}

/** Looks up a topic by its exact name. */
export function topicNamed(image: MetadataImage, name: string): TopicImage | undefined {
  const topic = topicByNormalizedName(image, name);
  return topic?.name === name ? topic : undefined;
}

/** Looks up a topic, treating dots and underscores in its name as equal. */
export function topicByNormalizedName(image: MetadataImage, name: string): TopicImage | undefined {
  // Avoid normalizing and hashing a hostile name that may be megabytes long (rule huge-names).
  if (name.length > limits.maxTopicNameBytes) return undefined;
  const topicId = image.topicIds.get(normalizeTopicName(name));
  return topicId === undefined ? undefined : image.topics.get(topicId);
}

export function partitionOf(
  image: MetadataImage,
  topicId: TopicId,
  partition: PartitionNumber,
): PartitionState | undefined {
  return image.topics.get(topicId)?.partitions.get(partition);
}

/** A partition with the topic that it belongs to. */
export interface HostedPartition {
  readonly topic: TopicImage;
  readonly partition: PartitionState;
}

export function partitionIdOf({ topic, partition }: HostedPartition): TopicIdPartition {
  return { topicId: topic.topicId, partition: partition.partition };
}

/** Lists the partitions with a replica on the broker, in a deterministic order. */
export function partitionsOn(image: MetadataImage, nodeId: NodeId): HostedPartition[] {
  const hosted: HostedPartition[] = [];
  image.hosting.get(nodeId)?.topics.forEach((_, topicId) => {
    const topic = image.topics.get(topicId);
    topic?.partitions.forEach((partition) => {
      if (partition.replicas.includes(nodeId)) hosted.push({ topic, partition });
    });
  });
  return hosted;
}
