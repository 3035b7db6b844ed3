/**
 * Computes the difference between two images, for watchers that keep their own state. The images
 * need not be consecutive: the changes between them are merged into one delta.
 */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId, TopicId } from '../model/ids.ts';
import type { BrokerImage, MetadataImage, TopicImage } from './image.ts';

export interface ImageDelta {
  /** Added or changed brokers. */
  readonly brokers: readonly BrokerImage[];
  readonly removedBrokers: readonly NodeId[];
  readonly topics: readonly TopicDelta[];
  readonly deletedTopics: readonly TopicId[];
}

interface TopicDelta {
  readonly topic: TopicImage;
  /** Added or changed partitions. Partitions that vanished in a quorum recovery are not listed. */
  readonly partitions: readonly PartitionChange[];
}

export interface PartitionChange {
  readonly before: PartitionState | undefined;
  readonly after: PartitionState;
}

/** Takes time proportional to the difference, not to the size of the images. */
export function deltaBetween(
  older: MetadataImage,
  newer: MetadataImage,
  isWanted: (topic: TopicImage) => boolean = () => true,
): ImageDelta {
  const brokers: BrokerImage[] = [];
  const removedBrokers: NodeId[] = [];
  for (const { key, after } of newer.brokers.changesSince(older.brokers)) {
    if (after === undefined) removedBrokers.push(key);
    else brokers.push(after);
  }
  const topics: TopicDelta[] = [];
  const deletedTopics: TopicId[] = [];
  for (const { key, before, after } of newer.topics.changesSince(older.topics)) {
    if (after === undefined) deletedTopics.push(key);
    else if (isWanted(after))
      topics.push({ topic: after, partitions: partitionChanges(before, after) });
  }
  return { brokers, removedBrokers, topics, deletedTopics };
}

function partitionChanges(before: TopicImage | undefined, after: TopicImage): PartitionChange[] {
  if (before === undefined)
    return after.partitions.values().map((state) => ({ before: undefined, after: state }));
  return after.partitions
    .changesSince(before.partitions)
    .filter((change): change is typeof change & PartitionChange => change.after !== undefined);
}
