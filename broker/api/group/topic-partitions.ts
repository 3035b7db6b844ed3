/** Converts between the per-topic partition lists of requests and the coordinator's flat keys. */

import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  type PartitionKey,
  type PartitionNumber,
  parsePartitionKey,
  partitionKey,
  partitionNumber,
  type TopicId,
  type TopicRef,
} from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { noTopicId } from '../hosted-partitions.ts';

export interface TopicPartitions extends TopicRef {
  readonly partitions: readonly PartitionNumber[];
}

export interface AssignedPartitions extends TopicPartitions {
  /** For each partition, the generation that assigned it. Empty where that does not apply. */
  readonly assignedGenerations: readonly number[];
}

/** Returns undefined for an unknown topic name. A topic ID is not checked. */
export function resolveTopicId(
  image: MetadataImage,
  { topicId, topic }: TopicRef,
): TopicId | undefined {
  return topicId === noTopicId ? topicNamed(image, topic)?.topicId : topicId;
}

/** Throws if a request lists too many partitions. The decoder limits each list, but not their total. */
export function checkPartitionTotal(topics: readonly TopicPartitions[]): void {
  const count = topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
  if (count > limits.maxReadPartitions) {
    const message = `the request lists ${count} partitions; expected at most ${limits.maxReadPartitions}`;
    throw new HighwaterError('INVALID_REQUEST', message);
  }
}

/** Removes duplicates: one request byte lists a partition, but its result can take kilobytes. */
export function toPartitionKeys(
  image: MetadataImage,
  topics: readonly TopicPartitions[],
): Set<PartitionKey> {
  checkPartitionTotal(topics);
  const keys = new Set<PartitionKey>();
  for (const topic of topics) {
    const topicId = resolveTopicId(image, topic);
    if (topicId === undefined) continue;
    for (const partition of topic.partitions)
      keys.add(partitionKey(topicId, partitionNumber(partition)));
  }
  return keys;
}

export function groupKeysByTopic(
  image: MetadataImage,
  keys: Iterable<PartitionKey>,
  generations?: ReadonlyMap<PartitionKey, number>,
): AssignedPartitions[] {
  const byTopic = new Map<
    TopicId,
    { partitions: PartitionNumber[]; assignedGenerations: number[] }
  >();
  for (const key of keys) {
    const { topicId, partition } = parsePartitionKey(key);
    const entry = byTopic.getOrInsert(topicId, { partitions: [], assignedGenerations: [] });
    entry.partitions.push(partition);
    const generation = generations?.get(key);
    if (generation !== undefined) entry.assignedGenerations.push(generation);
  }
  return Array.from(byTopic, ([topicId, entry]) => ({
    topicId,
    topic: image.topics.get(topicId)?.name ?? '',
    ...entry,
  }));
}
