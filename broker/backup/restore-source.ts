/** Chooses a recovery point, and finds out what the bucket holds and lacks of it. Never writes. */
import {
  type Catalog,
  type LogRange,
  MetadataCopy,
  type OffsetCopy,
  type PointEntry,
  PointRoot,
  ProgressCopy,
  type ShardCopy,
  type TopicCopy,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import { ShareBlockValue } from '../../proto/generated/highwater/queue/v1/records.ts';
import { groupsTopic, isSystemTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import {
  backsUpRecords,
  holdsProgress,
  readTopicSettings,
} from '../../proto/model/settings/topic-settings.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { StoredBlock } from '../queue/core/share-partition.ts';
import { parseShareKey, type ShareId, type SharePosition } from '../queue/core/share-store.ts';
import { archiveName, listManifests } from '../tiering/partition-bucket.ts';
import {
  type ArchivedLog,
  describeOffsets,
  emptyArchive,
  onDamage,
  openLog,
} from './archived-log.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { newestShards } from './core/point-contents.ts';
import { type Point, rangeKey } from './core/recovery-point.ts';

/** A point by its number, or the last one that was completed by a time. */
export type PointChoice =
  | { readonly sequence: number }
  /** `isAge` means that the same command gives a later time when it is repeated. */
  | { readonly timeMs: number; readonly isAge?: boolean };

export interface SourceQuery {
  /** The name or ID of one topic. Undefined selects the whole cluster. */
  readonly topic: string | undefined;
  /** Leaves out the records that were uploaded after the point. */
  readonly isExact: boolean;
  /** Uses a partial point's newest offsets and queue progress, although that work's outputs may be lost. */
  readonly usesNewestProgress?: boolean;
}

export interface RestoreSource {
  readonly point: Point;
  readonly metadata: MetadataCopy;
  /** By name. */
  readonly topics: readonly SourceTopic[];
  /** Objects that should exist, but are missing or unreadable. */
  readonly damage: readonly string[];
  /** Records of the selected topics, or of internal ones, that the recovery point did not store. */
  readonly gaps: readonly SourceGap[];
}

interface SourceGap {
  readonly description: string;
  /** False if the restore still has all that the last complete point had, and skips no work. */
  readonly isOmission: boolean;
}

export interface SourceTopic extends TopicCopy {
  readonly tierEpoch: number;
  /** By partition. Empty if the topic's records are not backed up. */
  readonly logs: readonly ArchivedLog[];
  readonly offsets: readonly OffsetCopy[];
  readonly shares: readonly SourceShare[];
  readonly isDamaged: boolean;
  /** Whether the point lacks records that its progress may refer to. */
  readonly isBehindProgress: boolean;
}

/** One queue's progress through one partition. */
export interface SourceShare extends ShareId {
  readonly position: SharePosition;
  readonly blocks: readonly StoredBlock[];
}

const concurrentPartitions = 32;

/** Resolves to the catalog of a bucket that has at least one recovery point. */
export async function readCatalog(
  bucket: BackupBucket,
): Promise<Catalog & { readonly damage?: string | undefined }> {
  const stored = await bucket.readCatalog();
  if (stored !== undefined && stored.value.points.length > 0)
    return { ...stored.value, damage: stored.damage };
  throw new HighwaterError(
    'INVALID_REQUEST',
    `${bucket.store.url} has no recovery point; check the URL, or run "highwater backup now" on its cluster`,
  );
}

export function findPoint({ points }: Catalog, choice: PointChoice): PointEntry {
  const found = points.findLast((point) =>
    'sequence' in choice
      ? point.sequence === choice.sequence
      : point.completedAtMs <= choice.timeMs,
  );
  if (found !== undefined) return found;
  const wanted =
    'sequence' in choice
      ? choice.sequence
      : `at or before ${new Date(choice.timeMs).toISOString()}`;
  const oldest = points[0] === undefined ? '' : `; the oldest is ${describePoint(points[0])}`;
  throw new HighwaterError(
    'INVALID_REQUEST',
    `there is no recovery point ${wanted}${oldest}; run "highwater backup list" to see which there are`,
  );
}

export function describePoint({ sequence, completedAtMs }: PointEntry): string {
  return `recovery point ${sequence} of ${new Date(completedAtMs).toISOString()}`;
}

/** Whether the topic's settings had its records backed up. */
export function hasBackup({ name, config, defaults }: TopicCopy): boolean {
  return backsUpRecords(name, readTopicSettings(config, defaults));
}

/** Finds the last point that has a topic's records, or else the last that lists it. It may have been deleted. */
export async function findPointWith(
  bucket: BackupBucket,
  { points }: Catalog,
  topic: string,
): Promise<PointEntry> {
  let listed: { readonly entry: PointEntry; readonly topicId: string } | undefined;
  for (const [index, entry] of [...points.entries()].reverse()) {
    if (entry.metadataSequence === points[index + 1]?.metadataSequence) continue;
    const read = async () =>
      bucket.readPage(MetadataCopy, (await bucket.readPage(PointRoot, entry.page)).metadata);
    const metadata = await read().catch(onDamage(() => undefined));
    // An unreadable point may have the topic, so it must be reported instead of passed over.
    if (metadata === undefined) return entry;
    const [found] = selectTopics(metadata, listed?.topicId ?? topic);
    if (found === undefined && listed !== undefined) break;
    if (found === undefined) continue;
    if (hasBackup(found)) return entry;
    listed ??= { entry, topicId: found.topicId };
  }
  if (listed !== undefined) return listed.entry;
  throw new HighwaterError(
    'UNKNOWN_TOPIC',
    `no recovery point in ${bucket.store.url} has a topic "${topic}"`,
  );
}

/** Throws CORRUPT_LOG if the point's own pages are unreadable. Other damage is listed. */
export async function openSource(
  bucket: BackupBucket,
  entry: PointEntry,
  query: SourceQuery,
): Promise<RestoreSource> {
  const point = await bucket.readPoint(entry);
  const metadata = await bucket.readPage(MetadataCopy, point.root.metadata);
  const selected = selectTopics(metadata, query.topic);
  if (query.topic !== undefined && selected.length === 0)
    throw new HighwaterError(
      'UNKNOWN_TOPIC',
      `${describePoint(entry)} has no topic "${query.topic}"`,
    );
  const damage: string[] = [];
  const { root } = point;
  const shards = query.usesNewestProgress ? newestShards(root) : root.shards;
  const { offsets, shares } = await readProgress(bucket, shards, damage);
  const lacking = new Set(root.gaps.map(({ topic }) => topic));
  const topics: SourceTopic[] = [];
  await forEachConcurrent(selected, 8, async (topic) => {
    const { topicId, name, config, defaults } = topic;
    // Later progress may count work as done whose outputs were never uploaded (rule restore-skips-no-work).
    const isExact = query.isExact || holdsProgress(name, readTopicSettings(config, defaults));
    const ranges = await findRanges(bucket, point, topic, isExact);
    const { logs, problems } = await openLogs(bucket, topic, ranges, isExact);
    const isPartial = shards !== root.shards && lacking.has(name);
    for (const problem of problems) damage.push(problem);
    topics.push({
      ...topic,
      logs,
      partitions: Math.max(topic.partitions, logs.length),
      tierEpoch: ranges[0]?.tierEpoch ?? 0,
      offsets: offsets.get(topicId) ?? [],
      shares: shares.get(topicId) ?? [],
      isDamaged: problems.length > 0,
      isBehindProgress: isPartial || problems.length > 0 || logs.length < topic.partitions,
    });
  });
  return {
    point,
    metadata,
    damage: damage.sort(),
    gaps: describeGaps(root, topics, query),
    topics: topics.sort((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

/** Advises on a point to use instead of a damaged one. `check` lists the problems of a point. */
export async function offerEarlierPoint(
  { points }: Catalog,
  damaged: PointEntry,
  check: (entry: PointEntry) => Promise<readonly string[]>,
): Promise<string> {
  const earlier = points.filter(({ sequence }) => sequence < damaged.sequence).reverse();
  // The steps double, because neighbors share most of their objects.
  const candidates = earlier.filter(
    (_, index) => index < 4 || Number.isInteger(Math.log2(index)) || index === earlier.length - 1,
  );
  for (const entry of candidates) {
    const problems = await check(entry).catch((error: unknown) => {
      if (error instanceof HighwaterError && ['CORRUPT_LOG', 'UNKNOWN_TOPIC'].includes(error.code))
        return [error.message];
      throw error;
    });
    if (problems.length === 0)
      return `use the intact ${describePoint(entry)} with --at ${entry.sequence}, which lacks every record and topic that is newer`;
  }
  return 'put back the damaged objects, since no earlier point was found without damage';
}

function selectTopics({ topics }: MetadataCopy, wanted: string | undefined): readonly TopicCopy[] {
  return wanted === undefined
    ? topics
    : topics.filter(({ name, topicId }) => name === wanted || topicId === wanted).slice(0, 1);
}

function describeGaps(
  { gaps, completeAtMs = 0 }: PointRoot,
  topics: readonly SourceTopic[],
  { usesNewestProgress = false }: SourceQuery,
): SourceGap[] {
  const byName = new Map(topics.map((topic) => [topic.name, topic]));
  const since = new Date(completeAtMs).toISOString();
  const named = gaps.flatMap(({ topic, partition, reason }) => {
    const logs = byName.get(topic)?.logs;
    if (logs === undefined && !(usesNewestProgress && isSystemTopic(topic))) return [];
    const isEmpty = logs !== undefined && logs.length <= partition;
    const subject = isEmpty
      ? `the records of ${topic}/${partition}`
      : `some or all of what was written to ${topic}/${partition} after ${since}`;
    const description = `${subject}, which the point could not store: ${reason}`;
    return { description, isOmission: isEmpty || usesNewestProgress };
  });
  return [...named, ...topics.flatMap((topic) => describeUnnamedGap(topic, gaps))];
}

/**
 * Describes the partitions that a point lacks but does not list as gaps. A partial point omits partitions
 * that hold progress and are newer than the last complete point, and a topic's partitions after the first
 * missing one. Also, version 0.1.0 did not back up the positions of schedules.
 */
function describeUnnamedGap(topic: SourceTopic, gaps: PointRoot['gaps']): SourceGap[] {
  const { name, partitions, logs } = topic;
  if (logs.length >= partitions || !hasBackup(topic)) return [];
  const named = new Set<number>(gaps.flatMap((gap) => (gap.topic === name ? gap.partition : [])));
  const lacking = Array.from({ length: partitions }, (_, partition) => partition)
    .filter((partition) => partition >= logs.length && !named.has(partition))
    .map((partition) => `${name}/${partition}`);
  if (lacking.length === 0) return [];
  const description = `the records of ${lacking.join(', ')}, which no complete point had stored yet`;
  return [{ description, isOmission: true }];
}

async function readProgress(bucket: BackupBucket, shards: readonly ShardCopy[], damage: string[]) {
  const copies: ProgressCopy[] = [];
  await forEachConcurrent(shards.entries(), 4, async ([index, { topic, page }]) => {
    const subject =
      topic === groupsTopic ? 'the offsets of some groups' : 'the progress of some queues';
    const report = onDamage((message) => damage.push(`${subject}: ${message}`));
    const copy = page === '' ? undefined : await bucket.readPage(ProgressCopy, page).catch(report);
    copies[index] = copy ?? { offsets: [], shares: [], blocks: [] };
  });
  const blocks = Map.groupBy(
    copies.flatMap((copy) => copy.blocks),
    ({ share }) => share,
  );
  const shares = copies
    .flatMap((copy) => copy.shares)
    .flatMap(({ share, position }): SourceShare[] => {
      const stored = (blocks.get(share) ?? []).map(({ block, value }) => ({
        block,
        ...ShareBlockValue.decode(value),
      }));
      return position === undefined ? [] : [{ ...parseShareKey(share), position, blocks: stored }];
    });
  return {
    offsets: Map.groupBy(
      copies.flatMap((copy) => copy.offsets),
      ({ topicId }) => topicId,
    ),
    shares: Map.groupBy(shares, ({ topicId }) => topicId),
  };
}

/** The point's ranges by partition, and empty ones for tiered partitions that were added later. */
async function findRanges(
  { store }: BackupBucket,
  point: Point,
  { topicId, partitions }: TopicCopy,
  isExact: boolean,
): Promise<LogRange[]> {
  const ranges = Array.from({ length: partitions }).flatMap(
    (_, index) => point.ranges.get(rangeKey({ topicId, partition: partitionNumber(index) })) ?? [],
  );
  const [first] = ranges;
  if (isExact || first?.copy !== '') return ranges;
  const uploaded = new Set<number>();
  for await (const { partition } of listManifests(store, archiveName(first)))
    uploaded.add(partition);
  const empty = { startOffset: offset(0), endOffset: offset(0) };
  while (uploaded.has(ranges.length))
    ranges.push({ ...first, ...empty, partition: partitionNumber(ranges.length) });
  return ranges;
}

async function openLogs(
  bucket: BackupBucket,
  { name }: TopicCopy,
  ranges: readonly LogRange[],
  isExact: boolean,
) {
  const logs: ArchivedLog[] = [];
  const problems: string[] = [];
  await forEachConcurrent(ranges, concurrentPartitions, async (range) => {
    const subject = `${name}/${range.partition}`;
    const report = onDamage((message) => problems.push(`the records of ${subject}: ${message}`));
    const log = (await openLog(bucket, range, isExact).catch(report)) ?? emptyArchive;
    logs[range.partition] = log;
    for (const object of log.objects)
      if (!object.isPresent)
        problems.push(`${describeOffsets(object)} of ${subject}: object ${object.key} is missing`);
  });
  return { logs, problems };
}
