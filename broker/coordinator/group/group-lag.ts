/**
 * Lag as a fact of the server: how far the commits of a group are behind the watermark, as this node's
 * replica knows it, and how long the first record that is not handled has been waiting.
 */

import type { GroupLag, TopicPartitions } from '../../../proto/generated/highwater/v1/group.ts';
import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { type MeasurementDeadline, measureLargestLags } from '../../replication/lag-measurement.ts';
import type { Partition } from '../../replication/partition.ts';
import { readDeleteHorizon } from '../../storage/cleaner/batch-rewrite.ts';
import {
  type GroupState,
  type OffsetRecord,
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
} from './core/group-state.ts';
import { topicCatalog } from './subscriptions.ts';

/** What the lag of one partition is made of. */
interface Facts {
  readonly key: PartitionKey;
  readonly committed: OffsetRecord | undefined;
  readonly member: string;
}

/** What the group has to do with, partition by partition: taken from its state in one turn. */
export function lagFacts(group: GroupState, image: MetadataImage): Facts[] {
  const owners = new Map<PartitionKey, string>();
  const keys = new Set(group.offsets.keys());
  const addAll = (topicId: TopicId, partitions: number): void => {
    for (let at = 0; at < partitions; at++) keys.add(partitionKey(topicId, at));
  };
  // What came to a partition of which nothing was committed waits too, whether or not there is a member.
  for (const topicId of new Set(Array.from(keys, (key) => parsePartitionKey(key).topicId)))
    addAll(topicId, image.topics.get(topicId)?.partitions.size ?? 0);
  // Members that subscribe alike have one list: what they want is not gone through for each of them.
  const catalog = topicCatalog(image);
  const lists = Array.from(group.members.values(), ({ subscription }) =>
    catalog.resolve(subscription),
  );
  for (const topics of new Set(lists))
    for (const { topicId, partitions } of topics) addAll(topicId, partitions);
  for (const member of group.members.values())
    for (const key of member.held.keys()) owners.set(key, member.member);
  return Array.from(keys, (key) => ({
    key,
    committed: group.offsets.get(key),
    member: owners.get(key) ?? '',
  }));
}

/** The lags, in order of topic name and partition. */
export async function lagsOf(
  facts: readonly Facts[],
  image: MetadataImage,
  find: (topicId: TopicId, partition: number) => Partition | undefined,
  time: MeasurementDeadline,
): Promise<GroupLag[]> {
  const counted = facts.flatMap(({ key, committed, member }) => {
    const { topicId, partition } = parsePartitionKey(key);
    const topic = image.topics.get(topicId)?.name;
    // Commits outlive a topic that is deleted, but nothing of it waits any more.
    if (topic === undefined) return [];
    const lag: GroupLag = { topicId, topic, partition, member, committedOffset: committed?.offset };
    const replica = find(topicId, partition);
    const isKnown = replica !== undefined && isCurrent(replica);
    return isKnown ? { ...lag, ...countedOn(replica, committed) } : lag;
  });
  const lags = await measureLargestLags(
    counted,
    time,
    ({ lagRecords = 0 }) => lagRecords,
    (lag) => measuredOn(find(lag.topicId, lag.partition), lag, time.clock),
  );
  return lags.sort((a, b) =>
    a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1,
  );
}

/** One that is being built, has fallen behind or has an old watermark would tell a lag that is too small. */
function isCurrent(replica: Partition): boolean {
  return replica.isInIsr && replica.isHighWatermarkCurrent;
}

/** What is known without the disk. */
function countedOn(
  replica: Partition,
  committed: OffsetRecord | undefined,
): Pick<GroupLag, 'highWatermark' | 'lagRecords' | 'lagBytes' | 'lagMs'> {
  const highWatermark = replica.highWatermark;
  const from = Math.max(replica.log.startOffset, committed?.offset ?? 0);
  if (from < highWatermark) return { highWatermark, lagRecords: highWatermark - from };
  return { highWatermark, lagRecords: 0, lagBytes: 0, lagMs: 0 };
}

async function measuredOn(
  replica: Partition | undefined,
  lag: GroupLag,
  clock: Clock,
): Promise<GroupLag> {
  const { highWatermark, lagRecords = 0 } = lag;
  if (replica === undefined || highWatermark === undefined) return lag;
  const from = offset(highWatermark - lagRecords);
  const [sinceMs, lagBytes] = await Promise.all([
    timestampAt(replica, from, highWatermark),
    bytesBetween(replica, from, highWatermark),
  ]);
  const lagMs = sinceMs === undefined ? undefined : Math.max(0, clock.wall() - sinceMs);
  return { ...lag, lagBytes, lagMs };
}

/** Undefined if they cannot be measured here. */
async function bytesBetween(
  replica: Partition,
  from: Offset,
  below: Offset,
): Promise<number | undefined> {
  try {
    return await replica.log.bytesBetween(from, below);
  } catch {
    // As with the time: a damaged or removed place says nothing.
    return undefined;
  }
}

/** When the batch of the first waiting record was made; undefined if it does not say, or cannot be read here. */
async function timestampAt(
  replica: Partition,
  from: Offset,
  below: Offset,
): Promise<number | undefined> {
  try {
    const [buffer] = await replica.log.read(from, { maxBytes: 1, below });
    const header = buffer === undefined ? undefined : readBatchHeader(buffer, 0);
    if (header?.kind !== 'batch') return undefined;
    // Compaction makes the base the time at which marks of deleted keys may go; a batch that it empties keeps that.
    const isRewritten = readDeleteHorizon(header) !== undefined || header.recordCount === 0;
    const timestamp = isRewritten ? header.maxTimestamp : header.baseTimestamp;
    return timestamp < 0 ? undefined : timestamp;
  } catch {
    // A damaged or removed place says nothing of the time; the other figures still hold.
    return undefined;
  }
}

type NamedTopic = Pick<TopicPartitions, 'topicId' | 'topic'>;

/** By id, or by name where no id is given. */
function idOf(image: MetadataImage, { topicId, topic }: NamedTopic): TopicId | undefined {
  return topicId === '' ? topicNamed(image, topic)?.topicId : topicId;
}

/** A place of a request. */
export function keyNamed(
  image: MetadataImage,
  place: NamedTopic & { readonly partition: number },
): PartitionKey | undefined {
  const id = idOf(image, place);
  return id === undefined ? undefined : partitionKey(id, partitionNumber(place.partition));
}

/** The same of many partitions, each once: a byte names one, and its answer may take thousands. */
export function keysNamed(
  image: MetadataImage,
  places: readonly Pick<TopicPartitions, 'topicId' | 'topic' | 'partitions'>[],
): Set<PartitionKey> {
  // The decoder bounds each list, not all of them together.
  const count = places.reduce((sum, { partitions }) => sum + partitions.length, 0);
  if (count > limits.maxReadPartitions) {
    const text = `${count} partitions are named; expected at most ${limits.maxReadPartitions}`;
    throw new HighwaterError('INVALID_REQUEST', text);
  }
  return new Set(
    places.flatMap((place) => {
      const id = idOf(image, place);
      if (id === undefined) return [];
      return place.partitions.map((partition) => partitionKey(id, partitionNumber(partition)));
    }),
  );
}
