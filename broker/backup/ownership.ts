/**
 * A broker's view of the catalog, which tells it whether its cluster owns the bucket. A stale view does
 * no harm: a takeover also fences the catalog, the heartbeat and every manifest with conditional writes.
 */

import type { Catalog } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { writeMarker } from '../tiering/bucket-marker.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { checkOwner, emptyCatalog } from './core/catalog.ts';

interface OwnershipOptions {
  readonly clock: Clock;
  readonly random: Random;
  image(): MetadataImage;
}

/** An election makes thousands of partitions ask at once. */
const maxAgeMs = 1_000;

export class Ownership {
  readonly bucket: BackupBucket;
  readonly #options: OwnershipOptions;
  #known: { readonly catalog: Catalog; readonly readAtMs: number } | undefined;
  #reading: Promise<Catalog> | undefined;
  /** Of the last heartbeat that this broker wrote. */
  #heartbeatVersion: string | undefined;

  constructor(bucket: BackupBucket, options: OwnershipOptions) {
    this.bucket = bucket;
    this.#options = options;
  }

  get clusterId(): ClusterId {
    const { clusterId } = this.#options.image();
    invariant(clusterId !== undefined, 'a broker that uses its bucket must know its cluster');
    return clusterId;
  }

  /** The catalog as it was last read or written. */
  get catalog(): Catalog | undefined {
    return this.#known?.catalog;
  }

  /** Reads the catalog. Fails if the bucket has none. */
  async read(): Promise<Catalog> {
    const readAtMs = this.#options.clock.now();
    const stored = await this.bucket.readCatalog();
    return this.#adopt(stored?.value ?? this.#rejectUnused(), readAtMs);
  }

  /** Resolves to a recent catalog, if the cluster owns the bucket. */
  async confirm(): Promise<Catalog> {
    const known = this.#known;
    const isRecent = known !== undefined && this.#options.clock.now() - known.readAtMs < maxAgeMs;
    if (!isRecent)
      this.#reading ??= this.read().finally(() => {
        this.#reading = undefined;
      });
    const catalog = isRecent ? known.catalog : await (this.#reading ?? this.read());
    checkOwner(catalog, this.clusterId);
    return catalog;
  }

  /** Like `confirm`, but also fails unless this broker has the bucket that another one uses. */
  async confirmBucket(bucketId: string): Promise<void> {
    if ((await this.confirm()).bucketId !== bucketId)
      throw this.#wrongBucket('another broker sees a different catalog');
  }

  /**
   * Reads the catalog, and claims a bucket that has none. A cluster that already uses remote storage
   * claims nothing, because an empty bucket then means a wrong URL or an unmounted directory.
   */
  open(): Promise<Catalog> {
    return this.#update((catalog) => {
      if (catalog !== undefined) return catalog;
      const { topics } = this.#options.image();
      if (topics.values().some(({ settings }) => settings.remoteStorage)) this.#rejectUnused();
      return emptyCatalog(this.#options.random.uuid(), this.clusterId);
    });
  }

  /** Makes this broker's bucket the one that all brokers must use. A takeover does that for a new owner. */
  async markBucket(): Promise<void> {
    const { owner } = await this.open();
    if (owner === this.clusterId) await writeMarker(this.bucket.store, owner);
  }

  /** Changes the catalog, if the cluster owns the bucket. */
  change(change: (catalog: Catalog) => Catalog): Promise<Catalog> {
    return this.#update((stored) => {
      const catalog = stored ?? this.#rejectUnused();
      checkOwner(catalog, this.clusterId);
      return change(catalog);
    });
  }

  /** Shows that the cluster is alive. A takeover overwrites the heartbeat, which stops the next one. */
  async writeHeartbeat(intervalMs: number): Promise<void> {
    const { bucket, clusterId } = this;
    const isFirst = this.#heartbeatVersion === undefined;
    const replaces = this.#heartbeatVersion ?? (await bucket.readHeartbeat()).version;
    this.#heartbeatVersion = undefined;
    if (isFirst) checkOwner(await this.read(), clusterId);
    const writtenAtMs = Math.floor(this.#options.clock.wall());
    this.#heartbeatVersion = await bucket.writeHeartbeat(
      { clusterId, writtenAtMs, intervalMs },
      replaces,
    );
  }

  async #update(change: (catalog: Catalog | undefined) => Catalog): Promise<Catalog> {
    const readAtMs = this.#options.clock.now();
    return this.#adopt(await this.bucket.updateCatalog(change), readAtMs);
  }

  /** A read can be overtaken by a later one. */
  #adopt(catalog: Catalog, readAtMs: number): Catalog {
    if (readAtMs >= (this.#known?.readAtMs ?? readAtMs)) this.#known = { catalog, readAtMs };
    return catalog;
  }

  #rejectUnused(): never {
    throw this.#wrongBucket('it has no catalog');
  }

  #wrongBucket(reason: string): HighwaterError {
    return new HighwaterError(
      'REMOTE_STORAGE_UNAVAILABLE',
      `${this.bucket.store.url} is not this cluster's bucket, because ${reason}; check that it is mounted, and that every broker has the same remote-storage`,
    );
  }
}
