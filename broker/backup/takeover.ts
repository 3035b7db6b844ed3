/**
 * Transfers a bucket to another cluster. The transfer takes effect with the write to the catalog. The
 * heartbeat and every manifest are then fenced, which stops a former owner that is still running even before
 * it reads the catalog again (rule former-owner-changes-nothing).
 */

import type { Catalog } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { writeMarker } from '../tiering/bucket-marker.ts';
import { moveStart, transferManifest } from '../tiering/core/manifest.ts';
import {
  type ArchiveKey,
  listArchives,
  listManifests,
  PartitionBucket,
} from '../tiering/partition-bucket.ts';
import { onDamage } from './archived-log.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { emptyCatalog, takeOver } from './core/catalog.ts';

export interface TakeoverOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly clusterId: ClusterId;
  /** The cluster makes no recovery points until `finishRestore`. */
  readonly isRestoring: boolean;
  /** Lets the cluster start afresh in a bucket that has no catalog, under this ID. */
  readonly newBucketId?: string | undefined;
}

/** The interval of the heartbeat, unless recovery points are more frequent. */
export const maxHeartbeatMs = 5_000;
const watchedHeartbeats = 3;
const minWatchMs = 2_000;
const concurrentManifests = 32;

/** Throws if another cluster owns the bucket and is still writing to it. */
export async function checkOwnerIsGone(
  bucket: BackupBucket,
  {
    clock,
    signal,
    clusterId,
    note,
  }: Omit<TakeoverOptions, 'isRestoring'> & { readonly note: (line: string) => void },
): Promise<void> {
  const owner = (await bucket.readCatalog())?.value.owner;
  const { value: last, version } = await bucket.readHeartbeat();
  if (owner === undefined || owner === clusterId) return;
  const watchMs = Math.max(minWatchMs, watchedHeartbeats * (last?.intervalMs ?? maxHeartbeatMs));
  note(`Watching the bucket for ${watchMs / 1_000} s, to see that its owner is gone.`);
  for (const endMs = clock.now() + watchMs; clock.now() < endMs;) {
    await sleep(clock, 250, signal);
    if ((await bucket.readHeartbeat()).version !== version)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `cluster ${owner} is still running and owns ${bucket.store.url}. Stop it first. To rehearse a restore, give this cluster its own remote-storage and leave out --take-over. To cut that cluster off from its bucket, add --force`,
      );
  }
}

/** Safe to repeat. Resolves to the catalog that names the new owner. */
export async function takeOverBucket(
  bucket: BackupBucket,
  options: TakeoverOptions,
): Promise<Catalog> {
  const { store } = bucket;
  const { clusterId, clock, isRestoring, newBucketId, signal } = options;
  const catalog = await bucket.updateCatalog((current) => {
    if (current !== undefined) return takeOver(current, clusterId, isRestoring);
    if (newBucketId !== undefined) return emptyCatalog(newBucketId, clusterId);
    throw new HighwaterError(
      'INVALID_REQUEST',
      `${store.url} has no catalog, so there is nothing to take over. If the former bucket is lost for good, add --force to start afresh in this one`,
    );
  });
  await bucket.writeHeartbeat({
    clusterId,
    writtenAtMs: Math.floor(clock.wall()),
    intervalMs: maxHeartbeatMs,
  });
  await writeMarker(store, clusterId);
  const keys: ArchiveKey[] = [];
  await forEachConcurrent(await listArchives(store), concurrentManifests, async (archive) => {
    for await (const key of listManifests(store, archive)) keys.push(key);
  });
  const owner = { clusterId, ownerGeneration: catalog.ownerGeneration };
  await forEachConcurrent(keys, concurrentManifests, async (key) => {
    signal.throwIfAborted();
    // Nobody can continue an unreadable manifest.
    await changeManifest(new PartitionBucket(store, key), (manifest) =>
      transferManifest(manifest, owner),
    ).catch(onDamage(() => undefined));
  });
  return catalog;
}

/** Lets the owner make recovery points again. */
export async function finishRestore(bucket: BackupBucket, clusterId: ClusterId): Promise<void> {
  await bucket.updateCatalog((catalog) => {
    if (catalog?.owner === clusterId) return { ...catalog, isRestoring: false };
    throw new HighwaterError(
      'INVALID_REQUEST',
      `cluster ${catalog?.owner} has taken the bucket over during the restore`,
    );
  });
}

/** Reveals the records that were deleted after a recovery point, whose groups may not have read them. */
export function reopenManifest(
  { store }: BackupBucket,
  key: ArchiveKey,
  start: Offset,
): Promise<void> {
  const partition = new PartitionBucket(store, key);
  return changeManifest(partition, async (manifest) =>
    start < manifest.startOffset && start >= manifest.retainedOffset
      ? moveStart(manifest, start, await partition.objectsAt(manifest, start))
      : undefined,
  );
}

/** Applies `change` until it takes effect, or returns undefined. */
async function changeManifest(
  partition: PartitionBucket,
  change: (manifest: Manifest) => Manifest | undefined | Promise<Manifest | undefined>,
): Promise<void> {
  for (;;) {
    const stored = await partition.readManifest();
    const next = stored && (await change(stored.manifest));
    if (next === undefined || (await partition.writeManifest(next, stored?.version)) !== undefined)
      return;
  }
}
