/** Checks that everything a bucket lists is present and intact. Safe while a cluster is writing to it. */
import type { MetadataCopy } from '../../proto/generated/highwater/backup/v1/copies.ts';
import { partitionNumber, type TopicId, type TopicIdPartition } from '../../proto/model/ids.ts';
import { readTopicSettings } from '../../proto/model/topic-settings.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { logName } from '../storage/log-key.ts';
import { listManifests } from '../tiering/partition-bucket.ts';
import {
  type ArchivedLog,
  describeOffsets,
  emptyArchive,
  onDamage,
  openCompactedLog,
  openTieredLog,
} from './archived-log.ts';
import { ClusterBackup } from './cluster-backup.ts';

export interface VerifyOptions {
  /** Checks only that objects with records exist, without downloading them. */
  readonly isQuick: boolean;
  readonly signal: AbortSignal;
  onProgress(bytes: number): void;
}

export interface BucketReport {
  readonly backups: { readonly clusterId: string; readonly metadata: MetadataCopy }[];
  readonly logs: (TopicIdPartition & { readonly topic: string; readonly log: ArchivedLog })[];
  readonly problems: string[];
}

interface FoundLog extends TopicIdPartition {
  open(): Promise<ArchivedLog | undefined>;
}

const concurrentObjects = 4;

export async function verifyBucket(
  store: ObjectStore,
  options: VerifyOptions,
): Promise<BucketReport> {
  const report: BucketReport = { backups: [], logs: [], problems: [] };
  const noteDamage = onDamage((message) => report.problems.push(message));
  const names = new Map<TopicId, string>();
  const found = new Map<string, FoundLog>();
  const addTiered = (key: TopicIdPartition) =>
    found.set(logName(key), { ...key, open: () => openTieredLog(store, key) });
  for (const backup of await ClusterBackup.list(store)) {
    for await (const copy of backup.allOffsets()) await copy.read().catch(noteDamage);
    const metadata = await backup.metadata.read().catch(noteDamage);
    if (metadata === undefined) continue;
    report.backups.push({ clusterId: backup.clusterId, metadata });
    for (const { topicId, name, config, defaults, partitions } of metadata.topics) {
      names.set(topicId, name);
      const { remoteStorage, isTiered } = readTopicSettings(config, defaults);
      if (!remoteStorage) continue;
      for (let index = 0; index < partitions; index++) {
        const key = { topicId, partition: partitionNumber(index) };
        if (isTiered) addTiered(key);
        else found.set(logName(key), { ...key, open: () => openCompactedLog(backup, key) });
      }
    }
  }
  if (report.backups.length === 0)
    report.problems.push(
      `${store.url} has no copy of a cluster's metadata, so nothing can be restored from it; check the URL, or wait backup-interval-ms for a new cluster's first copy`,
    );
  for await (const key of listManifests(store)) addTiered(key);
  for (const entry of found.values()) {
    options.signal.throwIfAborted();
    const { topicId, partition } = entry;
    const topic = names.get(topicId) ?? topicId;
    const log = await verifyLog(entry, options, (problem) =>
      report.problems.push(`${topic}/${partition}: ${problem}`),
    ).catch(noteDamage);
    if (log !== undefined) report.logs.push({ topic, topicId, partition, log });
  }
  return report;
}

async function verifyLog(
  found: FoundLog,
  options: VerifyOptions,
  report: (problem: string) => unknown,
): Promise<ArchivedLog> {
  const log = (await found.open()) ?? emptyArchive;
  const problems = new Map<string, string>();
  await forEachConcurrent(log.objects, concurrentObjects, async (object) => {
    options.signal.throwIfAborted();
    if (!object.isPresent) problems.set(object.key, `${object.key} is missing`);
    else if (!options.isQuick)
      await object.read().catch(onDamage((message) => problems.set(object.key, message)));
    options.onProgress(object.bytes);
  });
  if (problems.size === 0) return log;
  // Retention may have removed an object meanwhile, so report only those that are still listed.
  for (const object of (await found.open())?.objects ?? []) {
    const problem = problems.get(object.key);
    if (problem !== undefined) report(`${describeOffsets(object)}: ${problem}`);
  }
  return log;
}
