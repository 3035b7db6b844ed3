/** Reports the offsets, sizes and traffic of this broker's replicas, without reading the disk. */

import type { PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { Partition } from '../../replication/partition.ts';
import type { FindingSources } from '../../replication/storage-findings.ts';
import { noTraffic, type TopicTraffic, type TrafficStats } from '../traffic.ts';

export interface LocalStorage extends FindingSources {
  replicas(): Iterable<Partition>;
}

export interface DiskUsage {
  readonly logBytes: number;
  readonly diskFreeBytes: number;
  readonly isDiskFull: boolean;
}

export interface TopicUsage extends Readonly<TopicTraffic> {
  readonly topicId: TopicId;
  readonly logs: LogUsage[];
}

interface LogUsage {
  readonly partition: PartitionNumber;
  readonly logStartOffset: Offset;
  /** Undefined on a follower, and on a new leader until it is current. */
  readonly highWatermark: Offset | undefined;
  /** The size on the local disk. */
  readonly sizeBytes: number;
  /** Defined on the leader of a tiered partition, once it has read the manifest. */
  readonly remote: RemoteUsage | undefined;
  readonly verification: Partition['status']['verification'];
}

interface RemoteUsage {
  readonly sizeBytes: number;
  readonly localStart: Offset;
  readonly uploadedEnd: Offset;
  readonly uploadLagMs: number;
}

export function diskUsage(storage: LocalStorage): DiskUsage {
  const { freeBytes, isOutOfSpace } = storage.logs.space;
  let logBytes = 0;
  for (const { log } of storage.replicas()) logBytes += log.files.bytes;
  return { logBytes, diskFreeBytes: freeBytes, isDiskFull: isOutOfSpace };
}

export function usageByTopic(replicas: Iterable<Partition>, traffic: TrafficStats): TopicUsage[] {
  const topics = new Map<TopicId, TopicUsage>();
  for (const replica of replicas) {
    const { topicId, partition } = replica;
    const topic = topics.getOrInsertComputed(topicId, () => ({
      topicId,
      logs: [],
      ...(traffic.topics.get(topicId) ?? noTraffic),
    }));
    topic.logs.push({
      partition,
      logStartOffset: replica.reader.logStartOffset,
      highWatermark: replica.isLeader ? replica.reader.latestOffset : undefined,
      sizeBytes: replica.log.files.bytes,
      remote: remoteUsage(replica),
      verification: replica.status.verification,
    });
  }
  return [...topics.values()];
}

function remoteUsage({ reader: { remote, localStartOffset } }: Partition): RemoteUsage | undefined {
  const { uploaded, uploadStatus, bytes = 0 } = remote ?? {};
  if (uploaded === undefined || uploadStatus === undefined) return undefined;
  return {
    sizeBytes: bytes,
    localStart: localStartOffset,
    uploadedEnd: uploaded.endOffset,
    uploadLagMs: Math.round(uploadStatus.lagMs),
  };
}

/** Counts the partitions led here whose last upload to remote storage failed. */
export function countFailingUploads(replicas: Iterable<Partition>): number {
  let count = 0;
  for (const { reader } of replicas)
    if (reader.remote?.uploadStatus?.problem !== undefined) count++;
  return count;
}
