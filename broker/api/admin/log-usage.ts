/** Reports the offsets, sizes and traffic of this broker's replicas, without reading the disk. */

import type { PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { TrafficStats } from '../../observability/metrics/traffic.ts';
import { noTraffic, type TopicTraffic } from '../../observability/metrics/traffic.ts';
import type { LogMaintenance } from '../../replication/log-maintenance.ts';
import type { Partition } from '../../replication/partition.ts';

export interface LocalStorage {
  replicas(): Iterable<Partition>;
  readonly maintenance: Pick<LogMaintenance, 'space'>;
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
  readonly logStart: Offset;
  /** Undefined on a follower, and on a new leader until it is current. */
  readonly highWatermark: Offset | undefined;
  readonly sizeBytes: number;
}

export function diskUsage(storage: LocalStorage): DiskUsage {
  const { freeBytes, isOutOfSpace } = storage.maintenance.space;
  let logBytes = 0;
  for (const { log } of storage.replicas()) logBytes += log.bytes;
  return { logBytes, diskFreeBytes: freeBytes, isDiskFull: isOutOfSpace };
}

export function usageByTopic(replicas: Iterable<Partition>, traffic: TrafficStats): TopicUsage[] {
  const topics = new Map<TopicId, TopicUsage>();
  for (const replica of replicas) {
    const { topicId, partition } = replica;
    const topic = topics.get(topicId) ?? {
      topicId,
      logs: [],
      ...(traffic.topics.get(topicId) ?? noTraffic),
    };
    topics.set(topicId, topic);
    topic.logs.push({
      partition,
      logStart: replica.logStartOffset,
      highWatermark: replica.isLeader ? replica.latestOffset : undefined,
      sizeBytes: replica.log.bytes,
    });
  }
  return [...topics.values()];
}
