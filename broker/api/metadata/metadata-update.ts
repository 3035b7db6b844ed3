/** The metadata that clients see, as a snapshot or as the changes between two images. */

import { deltaBetween } from '../../../proto/metadata/delta.ts';
import {
  type BrokerImage,
  defaultsFor,
  type MetadataImage,
  type TopicImage,
} from '../../../proto/metadata/image.ts';
import type { NodeId, TopicId } from '../../../proto/model/ids.ts';
import type { Revision } from '../../../proto/model/offset.ts';
import { allViaListener, viaListener } from '../../cluster/broker-addresses.ts';
import type { PartitionImage } from '../../cluster/metadata-source.ts';

export interface MetadataUpdate extends BrokerStatus {
  readonly revision: Revision;
  readonly clusterId: string;
  /** If false, the lists hold only what has changed. */
  readonly isSnapshot: boolean;
  readonly brokers: readonly BrokerMetadata[];
  readonly topics: readonly TopicMetadata[];
  readonly deletedTopics: readonly TopicId[];
  readonly removedBrokers: readonly NodeId[];
  /** True on every chunk of a split update except the last. */
  readonly isContinued: boolean;
}

/** The responding broker's own status, which is not part of the image. */
export interface BrokerStatus {
  /** The broker has lost contact with the controllers, so the metadata may be outdated. */
  readonly stale: boolean;
  readonly controller: NodeId | undefined;
}

interface BrokerMetadata
  extends Pick<BrokerImage, 'nodeId' | 'host' | 'port' | 'rack' | 'machine' | 'brokerEpoch'> {
  readonly fenced: boolean;
  readonly draining: boolean;
}

interface TopicMetadata extends Pick<TopicImage, 'topicId' | 'name' | 'config'> {
  readonly internal: boolean;
  readonly defaults?: Pick<TopicImage, 'config'> | undefined;
  readonly partitions: readonly PartitionMetadata[];
}

type PartitionMetadata = Pick<
  PartitionImage,
  | 'partition'
  | 'leader'
  | 'leaderEpoch'
  | 'partitionEpoch'
  | 'replicas'
  | 'isr'
  | 'elr'
  | 'adding'
  | 'removing'
  | 'needsVerification'
>;

/** Selects the topics to include, by name. */
export type TopicFilter = (name: string) => boolean;

/** Topics, settings and partitions per chunk. Even with the longest names, it stays below 4 MiB. */
const maxChunkEntries = 10_000;
const approximateEntryBytes = 64;

export function snapshotUpdate(
  image: MetadataImage,
  filter: TopicFilter,
  status: BrokerStatus,
  listener?: string,
): MetadataUpdate {
  const topics: TopicMetadata[] = [];
  for (const topic of image.topics.values())
    if (filter(topic.name))
      topics.push(topicMetadata(image, topic, [...topic.partitions.values()]));
  return {
    ...header(image, status),
    isSnapshot: true,
    brokers: allViaListener(image.brokers.values(), listener).map(brokerMetadata),
    removedBrokers: [],
    topics,
    deletedTopics: [],
  };
}

export function deltaUpdate(
  before: MetadataImage,
  image: MetadataImage,
  filter: TopicFilter,
  status: BrokerStatus,
  listener?: string,
): MetadataUpdate {
  const delta = deltaBetween(before, image, (topic) => filter(topic.name));
  const unreachable = delta.brokers.filter((broker) => viaListener(broker, listener) === undefined);
  return {
    ...header(image, status),
    isSnapshot: false,
    brokers: allViaListener(delta.brokers, listener).map(brokerMetadata),
    removedBrokers: [...delta.removedBrokers, ...unreachable.map(({ nodeId }) => nodeId)],
    topics: delta.topics.map(({ topic, partitions }) =>
      topicMetadata(
        image,
        topic,
        partitions.map(({ after }) => after),
      ),
    ),
    deletedTopics: delta.deletedTopics,
  };
}

/**
 * Splits an update into chunks that each fit in a message. A large cluster's snapshot does not, and
 * a client that could not read it could never connect, not even to delete a topic.
 */
export function* splitUpdate(update: MetadataUpdate): Generator<MetadataUpdate> {
  const emptyChunk = { ...update, isContinued: true, brokers: [], topics: [], deletedTopics: [] };
  let { deletedTopics } = update;
  while (deletedTopics.length > maxChunkEntries) {
    yield { ...emptyChunk, deletedTopics: deletedTopics.slice(0, maxChunkEntries) };
    deletedTopics = deletedTopics.slice(maxChunkEntries);
  }
  let topics: TopicMetadata[] = [];
  let entries = 0;
  for (const topic of update.topics.flatMap(splitTopic)) {
    if (topics.length > 0 && entries + countEntries(topic) > maxChunkEntries) {
      yield { ...emptyChunk, topics };
      topics = [];
      entries = 0;
    }
    topics.push(topic);
    entries += countEntries(topic);
  }
  yield { ...update, topics, deletedTopics };
}

/** Estimates the memory that an unsent update holds. */
export function estimateUpdateBytes({ topics, brokers, deletedTopics }: MetadataUpdate): number {
  return topics.reduce(
    (sum, topic) => sum + topic.name.length + approximateEntryBytes * countEntries(topic),
    approximateEntryBytes * (1 + brokers.length + deletedTopics.length),
  );
}

function header({ revision, clusterId }: MetadataImage, status: BrokerStatus) {
  return { ...status, revision, clusterId: clusterId ?? '', isContinued: false };
}

function brokerMetadata(broker: BrokerImage): BrokerMetadata {
  const { nodeId, host, port, rack, machine, state, intent, brokerEpoch } = broker;
  const draining = intent !== 'serve' || state === 'stopping';
  return { nodeId, host, port, rack, machine, brokerEpoch, fenced: state === 'fenced', draining };
}

function topicMetadata(
  image: MetadataImage,
  topic: TopicImage,
  partitions: readonly PartitionMetadata[],
): TopicMetadata {
  const { topicId, name, isInternal, config } = topic;
  const inherited = defaultsFor(image, topic);
  const defaults = inherited.size === 0 ? undefined : { config: inherited };
  return { topicId, name, internal: isInternal, partitions, config, defaults };
}

function countEntries({ config, defaults, partitions }: TopicMetadata): number {
  let entries = 1 + partitions.length + (defaults?.config.size ?? 0);
  // A list of throttled replicas can be as large as many entries.
  for (const { length } of config.values())
    entries += 1 + Math.floor(length / approximateEntryBytes);
  return entries;
}

function splitTopic(topic: TopicMetadata): TopicMetadata[] {
  const { partitions } = topic;
  if (partitions.length <= maxChunkEntries) return [topic];
  return Array.from({ length: Math.ceil(partitions.length / maxChunkEntries) }, (_, index) => ({
    ...topic,
    partitions: partitions.slice(index * maxChunkEntries, (index + 1) * maxChunkEntries),
  }));
}
