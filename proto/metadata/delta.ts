/**
 * What changed between two images: for watchers that keep a state of their own, such as clients.
 *
 * Any earlier image will do, so a watcher resumes from whatever revision it holds as long as the
 * image of it is kept; and several changes between the two appear as one, never as a part of one.
 */
import type { PartitionState } from '../generated/highwater/metadata/v1/records.ts';
import type { NodeId, TopicId } from '../model/ids.ts';
import type { BrokerImage, MetadataImage, TopicImage } from './image.ts';

export interface ImageDelta {
  /** Brokers that are there and were not, or not so. */
  readonly brokers: readonly BrokerImage[];
  readonly removedBrokers: readonly NodeId[];
  readonly topics: readonly TopicDelta[];
  readonly deletedTopics: readonly TopicId[];
}

export interface TopicDelta {
  readonly topic: TopicImage;
  /** Partitions that are there and were not, or not so. Those that a lost quorum has forgotten are not told. */
  readonly partitions: readonly PartitionChange[];
}

export interface PartitionChange {
  readonly before: PartitionState | undefined;
  readonly after: PartitionState;
}

/** The changes from `older` to `newer`, of topics that are wanted; costs what differs, not what there is. */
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
