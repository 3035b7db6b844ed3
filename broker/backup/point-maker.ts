/**
 * Makes one recovery point. The order of its steps is what keeps a restore from skipping work
 * (rule restore-skips-no-work):
 *
 * 1. Note where each log starts, so that inputs that are deleted from now on stay in the point.
 * 2. Copy the offsets of groups and the progress of queues, and then the topics that hold progress.
 * 3. Ask the controller who leads each log now, and that leader where it ends. Every output of the work
 *    that step 2 counts as done was written before, so it lies below these ends.
 * 4. Wait until the bucket has every log up to its end.
 *
 * A partition that fails, or waits for too long, is a gap. The others are still stored, and after a
 * while they are published as a partial point, so that no topic can stop the backup of the rest.
 */

import {
  type Catalog,
  type Gap,
  type LogRange,
  LogRanges,
  MetadataCopy,
  PointRoot,
  type ShardCopy,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { ReadLogBoundsResponse } from '../../proto/generated/highwater/peer/v1/backup.ts';
import type { BackupBlocker } from '../../proto/generated/highwater/v1/admin.ts';
import { brokerMethods, type PeerMethod } from '../../proto/link/methods.ts';
import {
  type HostedPartition,
  lockEpochBase,
  type MetadataImage,
  partitionIdOf,
  partitionOf,
  type TopicImage,
  topicNamed,
} from '../../proto/metadata/image.ts';
import { spansQuorumRecovery } from '../../proto/metadata/quorum-recovery.ts';
import { groupsTopic, locksTopic, queuesTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { holdsProgress } from '../../proto/model/settings/topic-settings.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { ControllerGateway } from '../cluster/controller-gateway.ts';
import { type MetadataSource, waitForLatestMetadata } from '../cluster/metadata-source.ts';
import { archiveName } from '../tiering/partition-bucket.ts';
import { type BackupBucket, indexRanges } from './backup-bucket.ts';
import { countPartialPoints, nextSequence } from './core/catalog.ts';
import { copyTopic, isBackedUp, isListed, portableRecords } from './core/metadata-copy.ts';
import {
  completePoint,
  findShard,
  newestShards,
  type PointContents,
  partialPoint,
} from './core/point-contents.ts';
import { type Garbage, type Point, rangeKey, sequenceOf } from './core/recovery-point.ts';

export interface PointMakerOptions {
  readonly clock: Clock;
  readonly calls: BrokerCalls;
  readonly metadata: MetadataSource;
  readonly controller: ControllerGateway;
  readonly bucket: BackupBucket;
  readonly signal: AbortSignal;
  readonly catalog: Catalog;
  /** The catalog's newest point, unless it is unreadable. */
  readonly previous: Point | undefined;
  readonly garbage: Garbage;
  /** Trusts no page of the previous point, and checks its copies. */
  readonly isThorough: boolean;
  /** How long to wait before settling for a partial point. Undefined if the point must be complete. */
  readonly patience: Patience | undefined;
}

export interface Patience {
  /** How long to wait for a transaction or an upload. */
  readonly waitMs: number;
  /** Before this time on the monotonic clock, a gap fails the attempt instead of making the point partial. */
  readonly partialFromMs: number;
}

/** A point that is in the bucket, but not yet in the catalog. */
export interface MadePoint extends Omit<Point, 'entry'> {
  readonly page: string;
  readonly lockEpoch: number;
}

const concurrentCalls = 128;
/** Outlasts a failover, and a few failed requests to the bucket. */
const callTimeoutMs = 20_000;
/** A page is written anew after this many points, so that one that was lost does not stay so. */
const maxPageReuse = 100;

export class PointMaker {
  readonly #options: PointMakerOptions;
  readonly #sequence: number;
  /** The partitions that are being waited for. This and the other maps are by `rangeKey`. */
  readonly #waits = new Map<string, Gap>();
  readonly #gaps = new Map<string, Gap>();
  readonly #stored = new Map<string, LogRange>();

  constructor(options: PointMakerOptions) {
    this.#options = options;
    this.#sequence = nextSequence(options.catalog);
  }

  /** A partition that has failed, or else one that delays the point. */
  get blocker(): BackupBlocker | undefined {
    const [[gap], [wait]] = [this.#gaps.values(), this.#waits.values()];
    return gap ?? wait;
  }

  /** Resolves to undefined if the point has gaps and may not be partial. Other failures reject. */
  async make(): Promise<MadePoint | undefined> {
    const before = await this.#latestImage();
    const starts = await this.#readBounds(backedUpPartitions(before), 'startOffset');
    const shards = await this.#copyProgress(before);
    const progressTopics = backedUpPartitions(await this.#latestImage()).filter(isProgress);
    await this.#storeToEnds(progressTopics);
    const image = await this.#latestImage();
    const partitions = backedUpPartitions(image);
    await this.#storeToEnds(partitions.filter((hosted) => !isProgress(hosted)));
    const after = await this.#latestImage();
    if (spansQuorumRecovery(before, after))
      throw new HighwaterError('STALE_METADATA', 'the quorum was recovered');
    for (const hosted of [...coordinatorPartitions(before), ...progressTopics, ...partitions])
      if (!isSameHistory(hosted, after)) this.#fail(hosted, 'its history has just changed');
    for (const hosted of partitions.filter(isProgress))
      if (!this.#stored.has(keyOf(hosted)))
        this.#fail(hosted, 'it was created or reconfigured during the backup');
    const gaps = [...this.#gaps.values()];
    const attempt = { topics: image.topics.values(), starts, shards, stored: this.#stored, gaps };
    const { previous } = this.#options;
    if (gaps.length === 0) return this.#write(image, completePoint(attempt, previous));
    if (previous === undefined || !this.#mayBePartial) return undefined;
    return this.#write(image, partialPoint(attempt, previous));
  }

  /** Stores a topic's records without making a point. A restore finds them after those of the last one. */
  storeTopic(topicId: TopicId): Promise<void> {
    const partitions = backedUpPartitions(this.#options.metadata.image);
    return this.#storeToEnds(partitions.filter(({ topic }) => topic.topicId === topicId));
  }

  /** Brings the copies of compacted logs up to date, without making a point or waiting for transactions. */
  storeCopies(): Promise<void> {
    const partitions = backedUpPartitions(this.#options.metadata.image).filter(
      ({ topic }) => !topic.settings.isTiered,
    );
    return this.#storeLogs(partitions, new Map());
  }

  get #mayBePartial(): boolean {
    const { clock, patience } = this.#options;
    return patience !== undefined && clock.now() >= patience.partialFromMs;
  }

  async #readBounds(
    partitions: readonly HostedPartition[],
    bound: keyof ReadLogBoundsResponse,
  ): Promise<Map<string, Offset>> {
    const bounds = new Map<string, Offset>();
    await this.#forEach(partitions, async (hosted) => {
      const request = { ...partitionIdOf(hosted), leaderEpoch: hosted.partition.leaderEpoch };
      const response = await this.#call(hosted, brokerMethods.readLogBounds, request);
      bounds.set(keyOf(hosted), response[bound]);
    });
    return bounds;
  }

  async #copyProgress(image: MetadataImage): Promise<ShardCopy[]> {
    const { catalog, previous } = this.#options;
    const copies: ShardCopy[] = [];
    await this.#forEach(coordinatorPartitions(image), async (hosted) => {
      const [topic, { partition, uncleanEpoch = 0 }] = [hosted.topic.name, hosted.partition];
      const last = previous && findShard(newestShards(previous.root), { topic, partition });
      const { page } = await this.#call(hosted, brokerMethods.copyState, {
        ...this.#pageTarget(last?.page),
        bucketId: catalog.bucketId,
        topic,
        partition,
      });
      copies.push({ topic, partition, uncleanEpoch, page });
    });
    return copies;
  }

  async #storeToEnds(partitions: readonly HostedPartition[]): Promise<void> {
    const ends = await this.#readBounds(partitions, 'endOffset');
    const known = partitions.filter((hosted) => ends.has(keyOf(hosted)));
    await this.#storeLogs(known, ends);
  }

  /** Asks the leaders to store their logs, in rounds, so that waiting partitions cannot starve the others. */
  async #storeLogs(
    partitions: readonly HostedPartition[],
    ends: ReadonlyMap<string, Offset>,
  ): Promise<void> {
    const { clock, patience } = this.#options;
    let waiting = partitions;
    let deadlineMs: number | undefined;
    while (waiting.length > 0) {
      await this.#forEach(waiting, (hosted) => this.#storeLog(hosted, ends.get(keyOf(hosted))));
      waiting = waiting.filter((hosted) => this.#waits.has(keyOf(hosted)));
      deadlineMs ??= clock.now() + (patience?.waitMs ?? Infinity);
      const isSpoiled = this.#gaps.size > 0 && !this.#mayBePartial;
      if (isSpoiled || clock.now() >= deadlineMs) break;
    }
    for (const [key, wait] of this.#waits) this.#gaps.set(key, wait);
    this.#waits.clear();
  }

  /** Resolves to undefined if the log is stored, and otherwise to the reason why it is not stored yet. */
  async #storeLog(hosted: HostedPartition, endOffset = offset(0)): Promise<string | undefined> {
    const { catalog, previous, garbage, isThorough } = this.#options;
    const key = { ...partitionIdOf(hosted), tierEpoch: hosted.topic.tierEpoch ?? 0 };
    const { stored, waitingFor } = await this.#call(hosted, brokerMethods.storeLog, {
      ...key,
      endOffset,
      isThorough,
      bucketId: catalog.bucketId,
      sequence: this.#sequence,
      partialPoints: countPartialPoints(catalog),
      keepFrom: garbage.keepFrom(key),
      previous: previous?.ranges.get(rangeKey(key))?.copy ?? '',
      previousAtMs: previous?.root.completeAtMs ?? previous?.entry.startedAtMs ?? 0,
    });
    if (stored === undefined) return `it is waiting for ${waitingFor}`;
    if ((stored.copy === '') !== hosted.topic.settings.isTiered)
      throw new HighwaterError('STALE_METADATA', 'its settings have just changed');
    const { uncleanEpoch = 0 } = hosted.partition;
    this.#stored.set(rangeKey(key), { ...key, ...stored, uncleanEpoch });
    return undefined;
  }

  async #write(image: MetadataImage, contents: PointContents): Promise<MadePoint> {
    const { bucket, catalog, previous } = this.#options;
    const metadata = {
      topics: contents.topics.map((topic) => copyTopic(topic, image.topicDefaults)),
      records: portableRecords(image),
    };
    const logs = {
      ranges: contents.ranges,
      unfinishedArchives: image.topics
        .values()
        .filter((topic) => topic.settings.isTiered && !isListed(topic))
        .map(archiveName),
    };
    const root: PointRoot = {
      ...contents.progress,
      ownerGeneration: catalog.ownerGeneration,
      revision: image.revision,
      nextProducerId: image.nextProducerId,
      metadata: await bucket.writePage(
        MetadataCopy,
        metadata,
        this.#pageTarget(previous?.root.metadata),
      ),
      logs: await bucket.writePage(LogRanges, logs, this.#pageTarget(previous?.root.logs)),
    };
    const page = await bucket.writePage(PointRoot, root, { sequence: this.#sequence });
    return { page, root, ...indexRanges(logs), lockEpoch: highestLockEpoch(image) };
  }

  #pageTarget(page = ''): { readonly sequence: number; readonly previous: string } {
    const isTrusted = !this.#options.isThorough && sequenceOf(page) > this.#sequence - maxPageReuse;
    return { sequence: this.#sequence, previous: isTrusted ? page : '' };
  }

  /** Runs `task` for each partition. A task resolves to undefined when done, or to why it must still wait. */
  async #forEach(
    partitions: readonly HostedPartition[],
    task: (hosted: HostedPartition) => Promise<string | undefined>,
  ): Promise<void> {
    const { clock, signal } = this.#options;
    await forEachConcurrent(partitions, concurrentCalls, async (hosted) => {
      // A call to this broker may finish without any I/O.
      await schedulerOf(clock).background.yield();
      const reason = await task(hosted).catch((caught: unknown) =>
        this.#fail(hosted, HighwaterError.from(caught).message),
      );
      if (reason === undefined) this.#waits.delete(keyOf(hosted));
      else this.#waits.set(keyOf(hosted), gapOf(hosted, reason));
      signal.throwIfAborted();
    });
  }

  #call<Request, Response>(
    hosted: HostedPartition,
    method: PeerMethod<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const { calls, metadata, signal } = this.#options;
    const key = partitionIdOf(hosted);
    signal.throwIfAborted();
    // Thousands of partitions may be offline, and must not each use up the timeout.
    if (partitionOf(metadata.image, key.topicId, key.partition)?.leader === undefined)
      throw new HighwaterError('LEADER_NOT_AVAILABLE', 'it has no leader');
    if (!this.#waits.has(rangeKey(key)))
      this.#waits.set(rangeKey(key), gapOf(hosted, 'its leader has not answered'));
    return calls.toLeader(key, method, request, { timeoutMs: callTimeoutMs, signal });
  }

  /** Records the partition as a gap, unless its topic has been deleted. */
  #fail(hosted: HostedPartition, reason: string): undefined {
    const key = keyOf(hosted);
    this.#stored.delete(key);
    if (this.#options.metadata.image.topics.has(hosted.topic.topicId) && !this.#gaps.has(key))
      this.#gaps.set(key, gapOf(hosted, reason));
  }

  async #latestImage(): Promise<MetadataImage> {
    const { clock, metadata, signal } = this.#options;
    await waitForLatestMetadata(this.#options, { deadlineMs: clock.now() + callTimeoutMs, signal });
    return metadata.image;
  }
}

function keyOf(hosted: HostedPartition): string {
  return rangeKey(partitionIdOf(hosted));
}

function isProgress({ topic }: HostedPartition): boolean {
  return holdsProgress(topic.name, topic.settings);
}

function gapOf({ topic, partition }: HostedPartition, reason: string): Gap {
  return { topic: topic.name, partition: partition.partition, reason };
}

function partitionsOf(topics: readonly TopicImage[]): HostedPartition[] {
  return topics.flatMap((topic) =>
    topic.partitions.values().map((partition) => ({ topic, partition })),
  );
}

function backedUpPartitions({ topics }: MetadataImage): HostedPartition[] {
  return partitionsOf(topics.values().filter(isBackedUp));
}

function coordinatorPartitions(image: MetadataImage): HostedPartition[] {
  return partitionsOf([groupsTopic, queuesTopic].flatMap((name) => topicNamed(image, name) ?? []));
}

/** False if what was stored of the partition may not be what was read of it. A deleted one passes. */
function isSameHistory({ topic, partition }: HostedPartition, image: MetadataImage): boolean {
  const now = image.topics.get(topic.topicId);
  if (now === undefined) return true;
  const { uncleanEpoch } = now.partitions.get(partition.partition) ?? {};
  return uncleanEpoch === partition.uncleanEpoch && now.tierEpoch === topic.tierEpoch;
}

function highestLockEpoch(image: MetadataImage): number {
  const partitions = topicNamed(image, locksTopic)?.partitions.values() ?? [];
  return lockEpochBase(image) + Math.max(0, ...partitions.map(({ leaderEpoch }) => leaderEpoch));
}
