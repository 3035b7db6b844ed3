/** Decides what a copy of the metadata contains. */

import { targetReplicas } from '../../../proto/metadata/eligibility.ts';
import { emptyImage, type MetadataImage, type TopicImage } from '../../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { MetadataRecord, RecordKind } from '../../../proto/metadata/records.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { allBrokers } from '../../../proto/model/broker-settings.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { isRestoring } from '../../../proto/model/restore.ts';

export interface TopicDefinition {
  readonly topicId: TopicId;
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly config: ReadonlyMap<string, string>;
  /** The cluster-wide defaults that the topic followed. */
  readonly defaults: ReadonlyMap<string, string>;
  readonly deletedAtMs?: number | undefined;
  readonly isLost: boolean;
}

interface PreviousCopy {
  /** The revision that was copied. */
  readonly fence: number;
  readonly topics: readonly TopicDefinition[];
}

/** How long a deleted topic can still be restored. Tiered records are kept equally long. */
const deletedTopicGraceMs = 3_600_000;

/**
 * Returns the topics to list, and the deleted ones whose copies can now be removed. A topic that is
 * being restored is left out, so that its incomplete state is never taken for a backup.
 */
export function planTopics(
  image: MetadataImage,
  previous: PreviousCopy | undefined,
  nowMs: number,
): { readonly topics: TopicDefinition[]; readonly expired: TopicDefinition[] } {
  const topics = image.topics
    .values()
    .filter(({ isInternal, settings }) => !isInternal && !isRestoring(settings))
    .map((topic) => define(topic, image.topicDefaults));
  const expired: TopicDefinition[] = [];
  const wasRecovered =
    previous !== undefined &&
    spansQuorumRecovery({ ...image, revision: revision(previous.fence) }, image);
  for (const topic of previous?.topics ?? []) {
    if (image.topics.has(topic.topicId)) continue;
    const { deletedAtMs = nowMs } = topic;
    // Only a committed deletion may remove data (rule 6.14).
    if (topic.isLost || (wasRecovered && topic.deletedAtMs === undefined))
      topics.push({ ...topic, isLost: true });
    else if (nowMs - deletedAtMs < deletedTopicGraceMs) topics.push({ ...topic, deletedAtMs });
    else expired.push(topic);
  }
  return { topics, expired };
}

function define(
  { topicId, name, config, partitions }: TopicImage,
  defaults: TopicDefinition['defaults'],
): TopicDefinition {
  const first = partitions.get(partitionNumber(0));
  const replicationFactor = first === undefined ? 1 : targetReplicas(first).length;
  return {
    topicId,
    name,
    config,
    defaults,
    partitions: partitions.size,
    replicationFactor,
    isLost: false,
  };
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
