/** The public form of the metadata: what clients are told of brokers, topics and partitions. */
import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import type {
  Broker,
  MetadataUpdate,
  Partition,
  Topic,
} from '../../proto/generated/highwater/v1/metadata.ts';
import { deltaBetween } from '../../proto/metadata/delta.ts';
import type { BrokerImage, MetadataImage, TopicImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';

/** Which topics a client wants: these, or all. */
export type TopicFilter = ReadonlySet<string> | undefined;

/** The whole image. */
export function snapshotUpdate(
  image: MetadataImage,
  wanted: TopicFilter,
  more: UpdateFacts,
): MetadataUpdate {
  const topics: Topic[] = [];
  for (const topic of image.topics.values()) {
    if (isWanted(topic, wanted))
      topics.push(publicTopic(topic, Array.from(topic.partitions.values(), publicPartition)));
  }
  return {
    ...head(image, more),
    isSnapshot: true,
    brokers: Array.from(image.brokers.values(), publicBroker),
    topics,
  };
}

/** What changed from one image to a later one. */
export function deltaUpdate(
  before: MetadataImage,
  image: MetadataImage,
  wanted: TopicFilter,
  more: UpdateFacts,
): MetadataUpdate {
  const { brokers, removedBrokers, topics, deletedTopics } = deltaBetween(before, image, (topic) =>
    isWanted(topic, wanted),
  );
  return {
    ...head(image, more),
    brokers: brokers.map(publicBroker),
    removedBrokers,
    topics: topics.map(({ topic, partitions }) =>
      publicTopic(
        topic,
        partitions.map(({ after }) => publicPartition(after)),
      ),
    ),
    deletedTopics,
  };
}

/** Facts that are not in the image. */
export interface UpdateFacts {
  readonly isStale: boolean;
  readonly controller: NodeId | undefined;
}

function head(image: MetadataImage, more: UpdateFacts): MetadataUpdate {
  return {
    revision: image.revision,
    clusterId: image.clusterId ?? '',
    isSnapshot: false,
    brokers: [],
    topics: [],
    deletedTopics: [],
    removedBrokers: [],
    stale: more.isStale,
    controller: more.controller,
    tellsMoves: true,
    isContinued: false,
  };
}

function isWanted(topic: TopicImage, wanted: TopicFilter): boolean {
  return wanted === undefined || wanted.has(topic.name);
}

function publicBroker(broker: BrokerImage): Broker {
  const { nodeId, host, port, rack, state, intent, brokerEpoch } = broker;
  return {
    nodeId,
    host,
    port,
    rack,
    fenced: state === 'fenced',
    draining: intent !== 'serve' || state === 'stopping',
    brokerEpoch,
  };
}

function publicTopic(topic: TopicImage, partitions: readonly Partition[]): Topic {
  const { topicId, name, isInternal, config } = topic;
  return { topicId, name, internal: isInternal, partitions, config };
}

function publicPartition(state: PartitionState): Partition {
  const { partition, leader, leaderEpoch, partitionEpoch, replicas, isr, elr } = state;
  const { adding, removing } = state;
  return {
    partition,
    leader,
    leaderEpoch,
    partitionEpoch,
    replicas,
    isr,
    elr,
    adding,
    removing,
  };
}
