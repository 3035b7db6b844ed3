/** Decides what a recovery point has of the metadata. */

import type { TopicCopy } from '../../../proto/generated/highwater/backup/v1/copies.ts';
import { targetReplicas } from '../../../proto/metadata/eligibility.ts';
import { emptyImage, type MetadataImage, type TopicImage } from '../../../proto/metadata/image.ts';
import type { MetadataRecord, RecordKind } from '../../../proto/metadata/records.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { allBrokers } from '../../../proto/model/settings/broker-settings.ts';
import { backsUpRecords } from '../../../proto/model/settings/topic-settings.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';

/** A topic that is being restored is left out, so that its incomplete state is never taken for a backup. */
export function isListed({ isInternal, settings }: TopicImage): boolean {
  return !isInternal && topicState(settings.guardLock).kind !== 'restoring';
}

/** Whether a recovery point has the topic's records too. */
export function isBackedUp(topic: TopicImage): boolean {
  return backsUpRecords(topic.name, topic.settings) && isListed(topic);
}

export function copyTopic(
  { topicId, name, config, partitions }: TopicImage,
  defaults: TopicCopy['defaults'],
): TopicCopy {
  const first = partitions.get(partitionNumber(0));
  const replicationFactor = first === undefined ? 1 : targetReplicas(first).length;
  return { topicId, name, config, defaults, partitions: partitions.size, replicationFactor };
}

const portableKinds: ReadonlySet<RecordKind | undefined> = new Set([
  'aclAdded',
  'userChanged',
  'quotaChanged',
  'queueChanged',
  'groupConfigChanged',
] as const);

/** The records, other than topics, that mean the same in a cluster with other nodes. */
export function portableRecords(image: MetadataImage): MetadataRecord[] {
  const { topics, requests } = emptyImage;
  return [...snapshotRecords({ ...image, topics, requests })].filter(({ body }) =>
    body?.kind === 'brokerConfigChanged'
      ? body.value.broker === allBrokers
      : portableKinds.has(body?.kind),
  );
}
