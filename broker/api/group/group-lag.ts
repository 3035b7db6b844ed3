/** Measures consumer lag on the coordinator's own replicas, in records, bytes and time. */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import {
  type PartitionKey,
  type PartitionRef,
  parsePartitionKey,
  partitionKey,
} from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { GroupState } from '../../coordinator/group/core/group-state.ts';
import { classicPartitions, groupTopics } from '../../coordinator/group/subscriptions.ts';
import { type MeasurementDeadline, measureLargestLags } from '../../replication/lag-measurement.ts';
import type { Partition } from '../../replication/partition.ts';
import { readDeleteHorizon } from '../../storage/cleaner/batch-rewrite.ts';
import { hasVisibleRecords } from '../fetch/transaction-filter.ts';
import type { HostedPartitions } from '../hosted-partitions.ts';

/** The measurements are absent if this broker has no current replica, or ran out of time. */
export interface PartitionLag extends PartitionRef {
  /** The member that holds the partition, or empty. */
  readonly memberId: string;
  readonly committedOffset: Offset | undefined;
  readonly highWatermark?: Offset;
  /** Lag is measured up to here, since a consumer cannot read past an open transaction. */
  readonly lastStableOffset?: Offset;
  readonly lagRecords?: number;
  readonly lagBytes?: number | undefined;
  /** The age of the batch that holds the first unprocessed record. */
  readonly lagMs?: number | undefined;
}

interface GroupPosition extends Pick<PartitionLag, 'memberId' | 'committedOffset'> {
  readonly key: PartitionKey;
}

/** How much of the log is searched for a record before a small lag is believed. */
const maxSkippedBytes = 16 * 1024;
const noLag = { lagRecords: 0, lagBytes: 0, lagMs: 0 } as const;

/** Captures the group's position in every partition of its subscribed or committed topics. */
export function snapshotPositions(group: GroupState, image: MetadataImage): GroupPosition[] {
  const keys = new Set(group.offsets.keys());
  // Partitions without a commit have lag too, even in an empty group.
  const topics = new Set(Array.from(keys, (key) => parsePartitionKey(key).topicId));
  for (const topicId of groupTopics(group, image) ?? []) topics.add(topicId);
  for (const topicId of topics) {
    const partitions = image.topics.get(topicId)?.partitions.size ?? 0;
    for (let index = 0; index < partitions; index++) keys.add(partitionKey(topicId, index));
  }
  const owners = new Map<PartitionKey, string>();
  for (const { memberId, held } of group.members.values())
    for (const key of held.keys()) owners.set(key, memberId);
  for (const member of group.classicMembers.values())
    for (const key of classicPartitions(group, member, image)) owners.set(key, member.memberId);
  return Array.from(keys, (key) => {
    const committed = group.offsets.get(key);
    const committedOffset = committed?.negativeOffset === undefined ? committed?.offset : undefined;
    return { key, committedOffset, memberId: owners.get(key) ?? '' };
  });
}

/** Returns the lags, sorted by topic name and partition. */
export async function measureGroupLag(
  positions: readonly GroupPosition[],
  image: MetadataImage,
  partitions: Pick<HostedPartitions, 'replica'>,
  deadline: MeasurementDeadline,
): Promise<PartitionLag[]> {
  const counted = positions.flatMap(({ key, committedOffset, memberId }) => {
    const { topicId, partition } = parsePartitionKey(key);
    const topic = image.topics.get(topicId)?.name;
    // Committed offsets outlive a deleted topic.
    if (topic === undefined) return [];
    return withRecordLag(
      { topicId, topic, partition, memberId, committedOffset },
      partitions.replica(topicId, partition),
    );
  });
  const lags = await measureLargestLags(
    counted,
    deadline,
    ({ lagRecords = 0 }) => lagRecords,
    (lag) =>
      withByteAndTimeLag(lag, partitions.replica(lag.topicId, lag.partition), deadline.clock),
  );
  return lags.sort((a, b) =>
    a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
  );
}

export function withRecordLag(lag: PartitionLag, replica: Partition | undefined): PartitionLag {
  // A replica that is out of sync, or has an old high watermark, would understate the lag.
  if (replica?.status.isInIsr !== true || !replica.reader.isHighWatermarkCurrent) return lag;
  const { highWatermark } = replica;
  const { lastStableOffset, logStartOffset } = replica.reader;
  const lagRecords = lastStableOffset - Math.max(logStartOffset, lag.committedOffset ?? 0);
  // A spread that then adds fields is ten times slower, and this runs for thousands of partitions.
  return Object.assign(
    {},
    lag,
    { highWatermark, lastStableOffset },
    lagRecords > 0 ? { lagRecords } : noLag,
  );
}

export async function withByteAndTimeLag(
  lag: PartitionLag,
  replica: Partition | undefined,
  clock: Clock,
): Promise<PartitionLag> {
  const { lastStableOffset: end, lagRecords = 0 } = lag;
  if (replica === undefined || end === undefined) return lag;
  const from = offset(end - lagRecords);
  // Descriptions and metrics must not wait for remote storage.
  if (from < replica.reader.localStartOffset) return lag;
  if (
    replica.log.metadata.hasTransactions &&
    (await hasNoRecords(replica, from, end).catch(() => false))
  )
    return { ...lag, ...noLag };
  const [timestamp, lagBytes] = await Promise.all([
    tryMeasure(() => batchTimestamp(replica, from, end)),
    tryMeasure(() => replica.log.bytesBetween(from, end)),
  ]);
  const lagMs = timestamp === undefined ? undefined : Math.max(0, clock.wall() - timestamp);
  return { ...lag, lagBytes, lagMs };
}

/** A consumer that commits the offset after its last record stays in front of the marker. */
async function hasNoRecords(replica: Partition, from: Offset, upTo: Offset): Promise<boolean> {
  const read = await replica.reader.read({
    from,
    maxBytes: maxSkippedBytes,
    upTo,
    isCommitted: true,
  });
  return read.endOffset >= upTo && !hasVisibleRecords(read);
}

/** A corrupt or deleted range loses one measurement. The others are still valid. */
async function tryMeasure(
  measure: () => Promise<number | undefined> | number,
): Promise<number | undefined> {
  try {
    return await measure();
  } catch {
    return undefined;
  }
}

async function batchTimestamp(
  replica: Partition,
  from: Offset,
  upTo: Offset,
): Promise<number | undefined> {
  const [buffer] = (await replica.reader.read({ from, maxBytes: 1, upTo })).buffers;
  const header = buffer === undefined ? undefined : readBatchHeader(buffer, 0);
  if (header?.kind !== 'batch') return undefined;
  // Compaction stores the tombstone delete horizon in the base timestamp. Emptied batches keep it.
  const isRewritten = readDeleteHorizon(header) !== undefined || header.recordCount === 0;
  const isAppendTime = (header.attributes & attributeBits.logAppendTime) !== 0;
  const timestamp = isRewritten || isAppendTime ? header.maxTimestamp : header.baseTimestamp;
  return timestamp < 0 ? undefined : timestamp;
}
