/**
 * Makes one recovery point. The order of its steps is what keeps a restore from skipping work (S86):
 *
 * 1. Note where each log starts, so that inputs that are deleted from now on stay in the point.
 * 2. Copy the offsets of groups and the progress of queues.
 * 3. Ask the controller who leads each log now, and that leader where it ends. Every output of the work
 *    that step 2 counts as done was written before, so it lies below these ends.
 * 4. Wait until the bucket has every log up to its end.
 *
 * A partition that fails spoils the point, but the others are still stored, and a restore can use them.
 */

import {
  type Catalog,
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
import { offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { ControllerGateway } from '../cluster/controller-gateway.ts';
import { type MetadataSource, waitForLatestMetadata } from '../cluster/metadata-source.ts';
import { archiveName } from '../tiering/partition-bucket.ts';
import { type BackupBucket, indexRanges } from './backup-bucket.ts';
import { nextSequence } from './core/catalog.ts';
import { copyTopic, isBackedUp, isListed, portableRecords } from './core/metadata-copy.ts';
import {
  type Garbage,
  type Point,
  rangeKey,
  sequenceOf,
  tieredRange,
} from './core/recovery-point.ts';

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
}

/** A point that is in the bucket, but not yet in the catalog. */
export interface MadePoint extends Omit<Point, 'entry'> {
  readonly page: string;
  readonly lockEpoch: number;
}

/** By `rangeKey`. */
type Bounds = Map<string, ReadLogBoundsResponse>;

const concurrentCalls = 128;
/** Outlasts a failover, and a few failed requests to the bucket. */
const callTimeoutMs = 20_000;
/** A page is written anew after this many points, so that one that was lost does not stay so. */
const maxPageReuse = 100;

export class PointMaker {
  readonly #options: PointMakerOptions;
  readonly #sequence: number;
  /** The partitions that are being waited for. */
  readonly #waits = new Map<HostedPartition, BackupBlocker>();
  #failure: BackupBlocker | undefined;

  constructor(options: PointMakerOptions) {
    this.#options = options;
    this.#sequence = nextSequence(options.catalog);
  }

  /** The partition that has spoiled the point, or else one that delays it. */
  get blocker(): BackupBlocker | undefined {
    const [wait] = this.#waits.values();
    return this.#failure ?? wait;
  }

  /** Resolves to undefined if a partition has failed. Other failures reject. */
  async make(): Promise<MadePoint | undefined> {
    const before = await this.#latestImage();
    const starts = await this.#readBounds(backedUpPartitions(before));
    const progress = await this.#copyProgress(before);
    const image = await this.#latestImage();
    const partitions = backedUpPartitions(image);
    const ends = await this.#readBounds(partitions);
    const ranges = await this.#storeLogs(partitions, starts, ends);
    const after = await this.#latestImage();
    if (spansQuorumRecovery(before, after))
      throw new HighwaterError('STALE_METADATA', 'the quorum was recovered');
    for (const hosted of [...coordinatorPartitions(before), ...partitions])
      if (!isSameHistory(hosted, after)) this.#fail(hosted, 'its history has just changed');
    return this.#failure === undefined ? this.#write(image, progress, ranges) : undefined;
  }

  /** Stores a topic's records without making a point. A restore finds them after those of the last one. */
  async storeTopic(topicId: TopicId): Promise<void> {
    const partitions = backedUpPartitions(this.#options.metadata.image).filter(
      ({ topic }) => topic.topicId === topicId,
    );
    const bounds = await this.#readBounds(partitions);
    await this.#storeLogs(partitions, bounds, bounds);
  }

  /** Brings the copies of compacted logs up to date, without making a point or waiting for transactions. */
  storeCopies(): Promise<void> {
    const partitions = backedUpPartitions(this.#options.metadata.image).filter(
      ({ topic }) => !topic.settings.isTiered,
    );
    return this.#forEach(partitions, async (hosted) => void (await this.#storeLog(hosted, 0, 0)));
  }

  async #readBounds(partitions: readonly HostedPartition[]): Promise<Bounds> {
    const bounds: Bounds = new Map();
    await this.#forEach(partitions, async (hosted) => {
      const request = { ...partitionIdOf(hosted), leaderEpoch: hosted.partition.leaderEpoch };
      bounds.set(rangeKey(request), await this.#call(hosted, brokerMethods.readLogBounds, request));
    });
    return bounds;
  }

  async #copyProgress(image: MetadataImage): Promise<ShardCopy[]> {
    const { catalog, previous } = this.#options;
    const copies: ShardCopy[] = [];
    await this.#forEach(coordinatorPartitions(image), async (hosted) => {
      const [topic, { partition, uncleanEpoch = 0 }] = [hosted.topic.name, hosted.partition];
      const last = previous?.root.shards.find(
        (copy) => copy.topic === topic && copy.partition === partition,
      );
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

  async #storeLogs(
    partitions: readonly HostedPartition[],
    starts: Bounds,
    ends: Bounds,
  ): Promise<LogRange[]> {
    const ranges = new Map<HostedPartition, LogRange | undefined>();
    await this.#forEach(partitions, async (hosted) => {
      const key = rangeKey(partitionIdOf(hosted));
      const end = ends.get(key)?.endOffset;
      if (end !== undefined)
        ranges.set(hosted, await this.#storeLog(hosted, starts.get(key)?.startOffset ?? 0, end));
    });
    return partitions.flatMap((hosted) => ranges.get(hosted) ?? []);
  }

  /** Waits for as long as the leader makes progress, unless the point is already spoiled. */
  async #storeLog(
    hosted: HostedPartition,
    start: number,
    end: number,
  ): Promise<LogRange | undefined> {
    const { catalog, previous, garbage, isThorough } = this.#options;
    const key = { ...partitionIdOf(hosted), tierEpoch: hosted.topic.tierEpoch ?? 0 };
    const request = {
      ...key,
      bucketId: catalog.bucketId,
      sequence: this.#sequence,
      endOffset: offset(end),
      keepFrom: garbage.keepFrom(key),
      previous: previous?.ranges.get(rangeKey(key))?.copy ?? '',
      previousAtMs: previous?.entry.startedAtMs ?? 0,
      isThorough,
    };
    do {
      const { stored, waitingFor } = await this.#call(hosted, brokerMethods.storeLog, request);
      if (stored !== undefined) {
        if ((stored.copy === '') !== hosted.topic.settings.isTiered)
          throw new HighwaterError('STALE_METADATA', 'its settings have just changed');
        // `Garbage` relies on starts that never fall.
        const floor = Math.max(stored.startOffset, tieredRange(previous, key)?.startOffset ?? 0);
        const startOffset = offset(Math.min(Math.max(start, floor), stored.endOffset));
        return { ...key, ...stored, startOffset, uncleanEpoch: hosted.partition.uncleanEpoch ?? 0 };
      }
      this.#waits.set(hosted, blockerOf(hosted, `it is waiting for ${waitingFor}`));
    } while (this.#failure === undefined);
    return undefined;
  }

  /** A topic that was deleted before all its records were stored is left out. */
  async #write(
    image: MetadataImage,
    progress: ShardCopy[],
    stored: readonly LogRange[],
  ): Promise<MadePoint> {
    const { bucket, catalog, previous } = this.#options;
    const counts = new Map<TopicId, number>();
    for (const { topicId } of stored) counts.set(topicId, (counts.get(topicId) ?? 0) + 1);
    const isWhole = (topic: TopicImage | undefined): boolean =>
      topic !== undefined &&
      (!isBackedUp(topic) || counts.get(topic.topicId) === topic.partitions.size);
    const all = image.topics.values();
    const topics = all.filter((topic) => isListed(topic) && isWhole(topic));
    const metadata = {
      topics: topics.map((topic) => copyTopic(topic, image.topicDefaults)),
      records: portableRecords(image),
    };
    const logs = {
      ranges: stored.filter(({ topicId }) => isWhole(image.topics.get(topicId))),
      unfinishedArchives: all
        .filter((topic) => topic.settings.isTiered && !isListed(topic))
        .map(archiveName),
    };
    const root: PointRoot = {
      ownerGeneration: catalog.ownerGeneration,
      revision: image.revision,
      nextProducerId: image.nextProducerId,
      metadata: await bucket.writePage(
        MetadataCopy,
        metadata,
        this.#pageTarget(previous?.root.metadata),
      ),
      logs: await bucket.writePage(LogRanges, logs, this.#pageTarget(previous?.root.logs)),
      shards: progress,
    };
    const page = await bucket.writePage(PointRoot, root, { sequence: this.#sequence });
    return { page, root, ...indexRanges(logs), lockEpoch: highestLockEpoch(image) };
  }

  #pageTarget(page = ''): { readonly sequence: number; readonly previous: string } {
    const isTrusted = !this.#options.isThorough && sequenceOf(page) > this.#sequence - maxPageReuse;
    return { sequence: this.#sequence, previous: isTrusted ? page : '' };
  }

  async #forEach(
    partitions: readonly HostedPartition[],
    task: (hosted: HostedPartition) => Promise<void>,
  ): Promise<void> {
    const { clock, metadata, signal } = this.#options;
    await forEachConcurrent(partitions, concurrentCalls, async (hosted) => {
      // A call to this broker may finish without any I/O.
      await schedulerOf(clock).background.yield();
      await task(hosted).catch((caught: unknown) => {
        if (metadata.image.topics.has(hosted.topic.topicId))
          this.#fail(hosted, HighwaterError.from(caught).message);
      });
      this.#waits.delete(hosted);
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
    if (!this.#waits.has(hosted))
      this.#waits.set(hosted, blockerOf(hosted, 'its leader has not answered'));
    return calls.toLeader(key, method, request, { timeoutMs: callTimeoutMs, signal });
  }

  #fail(hosted: HostedPartition, reason: string): void {
    this.#failure ??= blockerOf(hosted, reason);
  }

  async #latestImage(): Promise<MetadataImage> {
    const { clock, metadata, signal } = this.#options;
    await waitForLatestMetadata(this.#options, { deadlineMs: clock.now() + callTimeoutMs, signal });
    return metadata.image;
  }
}

function blockerOf({ topic, partition }: HostedPartition, reason: string): BackupBlocker {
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
