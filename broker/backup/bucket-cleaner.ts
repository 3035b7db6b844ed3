/**
 * Removes what no recovery point needs: old pages, old copies, and the archives of deleted topics. It
 * works from what it finds in the bucket, so nothing is forgotten in a crash or an outage (rule bucket-catches-up).
 */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import {
  type ArchiveKey,
  archiveName,
  listArchives,
  listManifests,
  PartitionBucket,
} from '../tiering/partition-bucket.ts';
import { onDamage } from './archived-log.ts';
import type { BackupBucket } from './backup-bucket.ts';
import { type Garbage, sequenceOf } from './core/recovery-point.ts';

interface Cleanup {
  readonly bucket: BackupBucket;
  readonly garbage: Garbage;
  readonly image: MetadataImage;
  readonly logger: Logger;
}

const concurrentLogs = 8;

export async function cleanBucket(cleanup: Cleanup): Promise<void> {
  const { bucket, garbage } = cleanup;
  if (garbage.lastSequence === 0) return;
  const pages: string[] = [];
  for await (const name of bucket.pages()) {
    if (sequenceOf(name) > garbage.lastSequence) break;
    if (garbage.hasPage(name)) pages.push(name);
  }
  await bucket.removePages(pages);
  const copies = (await bucket.copies()).filter(({ name, key }) => garbage.hasCopy(name, key));
  await forEachConcurrent(copies, concurrentLogs, ({ name }) => bucket.copy(name).remove());
  const tiered = cleanup.image.topics.values().filter(({ settings }) => settings.isTiered);
  const inUse = new Set(tiered.map(archiveName));
  for (const archive of await listArchives(bucket.store)) {
    if (inUse.has(archive) || !garbage.mayHaveArchive(archive)) continue;
    const keys = await Array.fromAsync(listManifests(bucket.store, archive));
    await forEachConcurrent(keys, concurrentLogs, (key) => removeIfGarbage(cleanup, key));
  }
}

async function removeIfGarbage(
  { bucket, garbage, logger }: Cleanup,
  key: ArchiveKey,
): Promise<void> {
  const partition = new PartitionBucket(bucket.store, key);
  const stored = await partition.readManifest().catch(onDamage(() => undefined));
  if (stored === undefined || !garbage.hasManifest(stored.manifest)) return;
  await partition.removeAll();
  const message =
    'Removed a partition from remote storage, because no recovery point has it any more.';
  logger.info('remote-partition-removed', message, { ...key });
}
