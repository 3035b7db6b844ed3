/** Chooses the backup to restore, and finds out what it holds and lacks. Never writes to the bucket. */
import type {
  MetadataCopy,
  OffsetCopy,
  TopicCopy,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { groupBy } from '../../proto/model/group-by.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { readTopicSettings } from '../../proto/model/topic-settings.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { listManifests, PartitionBucket } from '../tiering/partition-bucket.ts';
import {
  type ArchivedLog,
  describeOffsets,
  emptyArchive,
  onDamage,
  openCompactedLog,
  openTieredLog,
} from './archived-log.ts';
import { ClusterBackup } from './cluster-backup.ts';

export interface SourceQuery {
  /** Needed only if several backups match. */
  readonly clusterId: string | undefined;
  /** The name or ID of one topic, which may have been deleted. Undefined selects the whole cluster. */
  readonly topic: string | undefined;
  /** The cluster that is being restored, which may already write its own backup to the bucket. */
  readonly targetClusterId: string;
}

export interface RestoreSource {
  readonly clusterId: string;
  readonly metadata: MetadataCopy;
  readonly topics: readonly SourceTopic[];
  /** Objects that should exist, but are missing or unreadable. */
  readonly damage: readonly string[];
  /** What was never uploaded. */
  readonly omissions: readonly string[];
}

export interface SourceTopic extends TopicCopy {
  /** By partition. Empty if the topic's records were not uploaded. */
  readonly logs: readonly ArchivedLog[];
  readonly offsets: readonly OffsetCopy[];
  readonly isDamaged: boolean;
}

interface Candidate {
  readonly backup: ClusterBackup;
  readonly metadata: MetadataCopy;
  readonly topics: readonly TopicCopy[];
}

const concurrentPartitions = 16;

export async function openRestoreSource(
  store: ObjectStore,
  query: SourceQuery,
): Promise<RestoreSource> {
  const { backup, metadata, topics: selected } = await chooseBackup(store, query);
  const damage: string[] = [];
  const omissions = query.topic === undefined ? await findUnlistedTopics(backup, metadata) : [];
  const offsets: (readonly OffsetCopy[])[] = [];
  for await (const copy of backup.allOffsets())
    offsets.push(
      (
        await copy
          .read()
          .catch(onDamage((message) => damage.push(`the offsets of some groups: ${message}`)))
      )?.offsets ?? [],
    );
  const offsetsByTopic = groupBy(offsets.flat(), ({ topicId }) => topicId);
  const topics: SourceTopic[] = [];
  for (const topic of selected) {
    const knownDamage = damage.length;
    const logs = await openLogs(backup, topic, { damage, omissions });
    const partitions = Math.max(topic.partitions, logs.length);
    topics.push({
      ...topic,
      partitions,
      logs,
      offsets: offsetsByTopic.get(topic.topicId) ?? [],
      isDamaged: damage.length > knownDamage,
    });
  }
  return { clusterId: backup.clusterId, metadata, topics, damage, omissions };
}

async function chooseBackup(
  store: ObjectStore,
  { clusterId, topic, targetClusterId }: SourceQuery,
): Promise<Candidate> {
  const candidates: Candidate[] = [];
  for (const backup of await ClusterBackup.list(store)) {
    const isOwn = topic === undefined && backup.clusterId === targetClusterId;
    if (clusterId === undefined ? isOwn : backup.clusterId !== clusterId) continue;
    const metadata = await backup.metadata.read();
    if (metadata === undefined) continue;
    const topics = selectTopics(metadata, topic);
    if (topics.length > 0 || (topic === undefined && metadata.records.length > 0))
      candidates.push({ backup, metadata, topics });
  }
  const [only, ...others] = candidates;
  if (only === undefined) {
    const cluster = clusterId === undefined ? 'another cluster' : `cluster ${clusterId}`;
    const subject = topic === undefined ? cluster : `topic "${topic}"`;
    throw new HighwaterError(
      'INVALID_REQUEST',
      `${store.url} has no backup of ${subject}; run "highwater storage verify --quick" to see its contents`,
    );
  }
  if (others.length === 0) return only;
  const choices = candidates.map(
    ({ backup, metadata }) =>
      `${backup.clusterId} (${new Date(metadata.copiedAtMs).toISOString()})`,
  );
  throw new HighwaterError(
    'INVALID_REQUEST',
    `${store.url} has backups of several clusters; choose one with --cluster: ${choices.join(', ')}`,
  );
}

/** A name means the existing topic, or else the last one deleted, because the copy lists them in that order. */
function selectTopics({ topics }: MetadataCopy, wanted: string | undefined): TopicCopy[] {
  if (wanted !== undefined)
    return topics.filter(({ name, topicId }) => name === wanted || topicId === wanted).slice(0, 1);
  return existingTopics(topics);
}

/** The topics that the cluster had when its metadata was copied, by name. */
export function existingTopics(topics: readonly TopicCopy[]): TopicCopy[] {
  return topics
    .filter(({ deletedAtMs, isLost }) => deletedAtMs === undefined && !isLost)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

async function findUnlistedTopics(
  { store, clusterId }: ClusterBackup,
  { topics }: MetadataCopy,
): Promise<string[]> {
  const listed = new Set(topics.map(({ topicId }) => topicId));
  const omissions: string[] = [];
  for await (const key of listManifests(store, (topicId) => !listed.has(topicId))) {
    if (key.partition !== 0) continue;
    // An unreadable manifest may belong to any cluster.
    const stored = await new PartitionBucket(store, key)
      .readManifest()
      .catch(onDamage(() => undefined));
    if (stored?.manifest.clusterId === clusterId && stored.manifest.deletedAtMs === undefined)
      omissions.push(`topic ${key.topicId}, which was created after the last copy of the metadata`);
  }
  return omissions;
}

async function openLogs(
  backup: ClusterBackup,
  topic: TopicCopy,
  { damage, omissions }: Record<'damage' | 'omissions', string[]>,
): Promise<ArchivedLog[]> {
  const { topicId, name } = topic;
  const { remoteStorage, isTiered } = readTopicSettings(topic.config, topic.defaults);
  if (!remoteStorage) {
    omissions.push(`the records of "${name}", which does not have remote.storage.enable`);
    return [];
  }
  // Partitions may have been added since the metadata was copied.
  let length = topic.partitions;
  for await (const { partition } of listManifests(backup.store, (id) => id === topicId))
    length = Math.max(length, partition + 1);
  const logs = Array.from({ length }, () => emptyArchive);
  await forEachConcurrent(logs.keys(), concurrentPartitions, async (index) => {
    const key = { topicId, partition: partitionNumber(index) };
    const open = async (): Promise<void> => {
      const log = await (isTiered
        ? openTieredLog(backup.store, key)
        : openCompactedLog(backup, key));
      if (log === undefined)
        return void omissions.push(`the records of ${name}/${index}, of which the bucket has none`);
      logs[index] = log;
      for (const object of log.objects)
        if (!object.isPresent)
          damage.push(`${describeOffsets(object)} of ${name}/${index}: ${object.key} is missing`);
    };
    await open().catch(
      onDamage((message) => damage.push(`the records of ${name}/${index}: ${message}`)),
    );
  });
  return logs;
}
