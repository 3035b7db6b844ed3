/** Reads what a bucket holds of one partition, in the same way for tiered and compacted topics. */
import type { Extent, Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { hideTransactions } from '../api/fetch/transaction-filter.ts';
import { AbortedRanges } from '../storage/core/transaction-index.ts';
import { PartitionBucket } from '../tiering/partition-bucket.ts';
import type { ClusterBackup } from './cluster-backup.ts';

export interface ArchivedLog {
  readonly startOffset: Offset;
  readonly endOffset: Offset;
  /** When the last records were uploaded. Undefined if none were. */
  readonly uploadedAtMs: number | undefined;
  readonly objects: readonly ArchivedObject[];
  /** Defined for a tiered partition. */
  readonly manifest?: Manifest;
}

export interface ArchivedObject {
  readonly key: string;
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly bytes: number;
  /** Known only for a tiered partition. */
  readonly maxTimestamp?: number;
  /** Whether a listing of the bucket showed the object. */
  readonly isPresent: boolean;
  /** Returns its batches, with empty ones for markers and aborted records. Throws CORRUPT_LOG. */
  read(): Promise<readonly Buffer[]>;
}

export const emptyArchive: ArchivedLog = {
  startOffset: offset(0),
  endOffset: offset(0),
  uploadedAtMs: undefined,
  objects: [],
};

/** Returns undefined if there is no manifest, and throws CORRUPT_LOG if it is unreadable. */
export async function openTieredLog(
  store: ObjectStore,
  partition: TopicIdPartition,
): Promise<ArchivedLog | undefined> {
  const bucket = new PartitionBucket(store, partition);
  const manifest = (await bucket.readManifest())?.manifest;
  if (manifest === undefined) return undefined;
  const extents = await bucket.objects(manifest);
  const objects = extents.map((extent) => ({
    ...extent,
    key: bucket.keyOf(extent, 'log'),
    read: () => readExtent(bucket, extent),
  }));
  const { startOffset, endOffset } = manifest;
  return {
    startOffset,
    endOffset,
    manifest,
    uploadedAtMs: extents.at(-1)?.uploadedAtMs,
    objects: await withPresence(store, objects),
  };
}

/** Returns undefined if no copy was completed, and throws CORRUPT_LOG if its index is unreadable. */
export async function openCompactedLog(
  backup: ClusterBackup,
  partition: TopicIdPartition,
): Promise<ArchivedLog | undefined> {
  const stored = backup.log(partition);
  const copy = await stored.index.read();
  if (copy === undefined || copy.copiedAtMs === 0) return undefined;
  const objects = copy.parts.map((part) => ({
    ...part,
    key: stored.folder + part.name,
    read: async () => [await stored.readPart(part)],
  }));
  const { startOffset, endOffset, copiedAtMs } = copy;
  return {
    startOffset,
    endOffset,
    uploadedAtMs: copiedAtMs,
    objects: await withPresence(backup.store, objects),
  };
}

/** Returns a rejection handler that reports corruption. An outage says nothing about the data, so it is rethrown. */
export function onDamage(report: (message: string) => unknown): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof HighwaterError) || error.code !== 'CORRUPT_LOG') throw error;
    report(error.message);
    return undefined;
  };
}

export function describeOffsets({ baseOffset, endOffset }: ArchivedObject): string {
  return `offsets ${baseOffset} to ${endOffset - 1}`;
}

async function readExtent(bucket: PartitionBucket, extent: Extent): Promise<readonly Buffer[]> {
  const { baseOffset, endOffset, bytes } = extent;
  // The producer snapshot is read only to check it.
  const [{ blocks, aborts }] = await Promise.all([
    bucket.readIndex(extent),
    bucket.readProducers(extent),
  ]);
  const buffers = await Promise.all(
    blocks.map(async (block) => (await bucket.readBlock(extent, block)).bytes),
  );
  const aborted = new AbortedRanges(aborts, baseOffset, endOffset);
  return hideTransactions({ buffers, bytes, endOffset, aborted, release: () => undefined }).buffers;
}

/** The objects of a partition share one folder. */
async function withPresence(
  store: ObjectStore,
  objects: readonly Omit<ArchivedObject, 'isPresent'>[],
): Promise<ArchivedObject[]> {
  const folder = objects[0]?.key.replace(/[^/]*$/, '');
  const present = new Set<string>();
  if (folder !== undefined) for await (const { key } of store.list(folder)) present.add(key);
  return objects.map((object) => ({ ...object, isPresent: present.has(object.key) }));
}
