/** Derives what one share partition must obey from its queue's settings. */

import { type MetadataImage, topicNamed } from '../../proto/metadata/image.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import type { QueueSettings } from '../../proto/model/settings/queue-settings.ts';
import type { DeliveryPolicy } from './core/share-partition.ts';

/**
 * Divides the rate among the partitions of the queue's topics. A Kafka share consumer can subscribe to
 * a topic that is not listed, which only that topic's own partitions take into account.
 */
export function deliveryPolicy(
  image: MetadataImage,
  settings: QueueSettings,
  { topic, partition }: TopicPartition,
): DeliveryPolicy {
  if (settings.rate === undefined) return settings;
  let partitions = 0;
  let place = 0;
  for (const name of new Set([...settings.topics, topic])) {
    if (name === topic) place = partitions + partition;
    partitions += topicNamed(image, name)?.partitions.size ?? 0;
  }
  return {
    ...settings,
    rateShare: { ...settings.rate, partitions: Math.max(1, partitions), place },
  };
}
