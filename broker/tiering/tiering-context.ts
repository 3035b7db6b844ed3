/** The limits, caches and counters that all tiered partitions of a broker share. */
import type { Extent, ObjectIndex } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId, NodeId, TopicIdPartition } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';
import type { BlockBatches } from './bucket-format.ts';
import { requireMarker } from './bucket-marker.ts';
import { DownloadCache } from './download-cache.ts';
import { type ObjectStore, toRemoteError } from './object-store/object-store.ts';
import { type ArchiveKey, PartitionBucket, type StoredManifest } from './partition-bucket.ts';

const MiB = 1024 * 1024;

const defaultLimits = {
  /** How often each partition is checked for work. */
  checkMs: 1_000,
  /** The size at which an object is uploaded, unless the topic's segments are smaller. */
  objectBytes: 32 * MiB,
  /** Above this many objects, a manifest moves them to a page. */
  objectsPerPage: 256,
  /** Memory for downloaded records. */
  blockCacheBytes: 64 * MiB,
  /** How long an unlisted object stays for readers of an older manifest. */
  orphanGraceMs: 300_000,
};

export type TieringLimits = Readonly<typeof defaultLimits>;

export interface TieringOptions {
  readonly nodeId: NodeId;
  /** Undefined if the node has no `remote-storage` setting. */
  readonly store: ObjectStore | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: Partial<TieringLimits> | undefined;
  readonly retentionCheckMs: number;
  image(): MetadataImage;
  /** Resolves to the cluster's owner generation. Rejects if the bucket is not the cluster's. */
  ownerGeneration(): Promise<number>;
  /** The wall-clock time that other nodes confirm, so that one wrong clock deletes nothing. */
  expiryTime(): number;
}

/** A block's batches, and the aborted transactions of its object. */
export type DownloadedBlock = BlockBatches & Pick<ObjectIndex, 'aborts'>;

export type RemoteOperation = 'upload' | 'read' | 'cleanup';

/** Totals since start-up, for metrics. */
export interface TieringCounts {
  uploadedBytes: number;
  downloadedBytes: number;
  readonly failures: Record<RemoteOperation, number>;
}

const failureMessages: Readonly<Record<RemoteOperation, string>> = {
  upload:
    'Cannot upload to remote storage. Records stay on the local disks until a retry succeeds.',
  read: 'Cannot read from remote storage. Records on the local disk are still served.',
  cleanup: 'Cannot remove unused objects from remote storage; retrying later.',
};

export class TieringContext {
  readonly options: TieringOptions;
  readonly clock: Clock;
  readonly logger: RateLimitedLogger;
  readonly limits: TieringLimits;
  readonly counts: TieringCounts = {
    uploadedBytes: 0,
    downloadedBytes: 0,
    failures: { upload: 0, read: 0, cleanup: 0 },
  };
  readonly blocks: DownloadCache<DownloadedBlock>;
  readonly indexes: DownloadCache<ObjectIndex>;
  readonly pages: DownloadCache<readonly Extent[]>;
  /** An election can make thousands of partitions ask for their manifests at once. */
  readonly manifestRequests = new Semaphore(32);
  readonly cleanups = new Semaphore(2);
  readonly #smallUploads = new Semaphore(16);
  readonly #largeUploads = new Semaphore(2);

  constructor(options: TieringOptions) {
    const { clock } = options;
    this.options = options;
    this.clock = clock;
    this.logger = new RateLimitedLogger(options.logger, clock, { windowMs: 60_000, burst: 10 });
    this.limits = { ...defaultLimits, ...options.limits };
    this.blocks = new DownloadCache(clock, this.limits.blockCacheBytes);
    this.indexes = new DownloadCache(clock, 16 * MiB);
    this.pages = new DownloadCache(clock, 8 * MiB);
  }

  get clusterId(): ClusterId {
    const { clusterId } = this.options.image();
    invariant(clusterId !== undefined, 'a broker that uses its bucket must know its cluster');
    return clusterId;
  }

  get store(): ObjectStore {
    const { store, nodeId } = this.options;
    if (store !== undefined) return store;
    throw new HighwaterError(
      'REMOTE_STORAGE_UNAVAILABLE',
      `broker ${nodeId} hosts a tiered topic but has no bucket; restart it with --remote-storage`,
    );
  }

  bucket(key: ArchiveKey): PartitionBucket {
    return new PartitionBucket(this.store, key);
  }

  /** Resolves to undefined only if the cluster's own bucket holds nothing of the partition. */
  async readManifest(key: ArchiveKey): Promise<StoredManifest | undefined> {
    const stored = await this.bucket(key).readManifest();
    if (stored === undefined) await requireMarker(this.store, this.clusterId);
    return stored;
  }

  /** Runs an upload once its object fits in memory. Small ones do not wait behind large ones. */
  runUpload<Result>(
    expectedBytes: number,
    upload: (maxBytes: number) => Promise<Result>,
    signal: AbortSignal,
  ): Promise<Result> {
    return expectedBytes <= MiB
      ? this.#smallUploads.run(() => upload(MiB), signal)
      : this.#largeUploads.run(() => upload(this.limits.objectBytes), signal);
  }

  /** Logs and counts a failure, and returns the error that clients should see. */
  report(operation: RemoteOperation, caught: unknown, key?: TopicIdPartition): HighwaterError {
    const error = toRemoteError(caught);
    const topic = key && this.options.image().topics.get(key.topicId)?.name;
    const fields = { topic, partition: key?.partition, reason: error.code, error: error.message };
    const level = error.code === 'CORRUPT_LOG' || error.code === 'INTERNAL' ? 'error' : 'warn';
    this.logger[level](`remote-${operation}-failed`, failureMessages[operation], fields);
    this.counts.failures[operation]++;
    return error;
  }
}
