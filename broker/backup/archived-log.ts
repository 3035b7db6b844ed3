/** Reads what a bucket holds of one partition, in the same way for tiered and compacted topics. */
import type { LogRange } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type { Extent, Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { hideTransactions } from '../api/fetch/transaction-filter.ts';
import { AbortedRanges } from '../storage/core/transaction-index.ts';
import { damagedObject, PartitionBucket } from '../tiering/partition-bucket.ts';
import type { BackupBucket } from './backup-bucket.ts';
import type { RestoredLog } from './core/rewind.ts';

export interface ArchivedLog extends RestoredLog {
  readonly startOffset: Offset;
  /** Beyond `pointEnd` if the records that were uploaded after the point are included. */
  readonly endOffset: Offset;
  readonly objects: readonly ArchivedObject[];
  /** Defined for a tiered partition. */
  readonly manifest?: Manifest;
}

export interface ArchivedObject {
  readonly key: string;
  readonly baseOffset: Offset;
  readonly endOffset: Offset;
  readonly bytes: number;
  /** That of its newest record or, in a compacted partition, of the copy. */
  readonly maxTimestamp: number;
  /** Whether a listing of the bucket showed the object. */
  readonly isPresent: boolean;
  /** Returns its batches, with empty ones for markers and aborted records. Throws CORRUPT_LOG. */
  read(): Promise<readonly Buffer[]>;
}

export const emptyArchive: ArchivedLog = {
  startOffset: offset(0),
  pointEnd: offset(0),
  endOffset: offset(0),
  epochs: [],
  objects: [],
};

/**
 * Opens a recovery point's range, and unless `isExact`, whatever continues it. Throws CORRUPT_LOG if
 * the manifest or index is unreadable, or does not cover the range.
 */
export function openLog(
  bucket: BackupBucket,
  range: LogRange,
  isExact: boolean,
): Promise<ArchivedLog> {
  return (range.copy === '' ? openTieredLog : openCompactedLog)(bucket, range, isExact);
}

async function openTieredLog(
  { store }: BackupBucket,
  range: LogRange,
  isExact: boolean,
): Promise<ArchivedLog> {
  const bucket = new PartitionBucket(store, range);
  const manifest = (await bucket.readManifest())?.manifest;
  if (manifest === undefined) throw damagedObject(bucket.manifestKey, 'is missing');
  checkCoverage(bucket.manifestKey, range, manifest.retainedOffset, manifest.endOffset);
  const startOffset = offset(Math.max(range.startOffset, manifest.retainedOffset));
  const endOffset = isExact ? offset(Math.max(startOffset, range.endOffset)) : manifest.endOffset;
  const [extents, present] = await Promise.all([
    bucket.objects(manifest, startOffset),
    bucket.keys(),
  ]);
  const objects = extents
    .filter(({ baseOffset }) => baseOffset < endOffset)
    .map((extent) => {
      const key = bucket.keyOf(extent, 'log');
      return {
        ...extent,
        key,
        isPresent: present.has(key),
        read: () => readExtent(bucket, extent),
      };
    });
  return {
    startOffset,
    endOffset,
    objects,
    manifest,
    pointEnd: range.endOffset,
    epochs: manifest.epochs,
  };
}

async function openCompactedLog(
  bucket: BackupBucket,
  range: LogRange,
  isExact: boolean,
): Promise<ArchivedLog> {
  const stored = bucket.copy(range.copy);
  const { value: copy } = await stored.readIndex();
  checkCoverage(stored.indexKey, range, copy.startOffset, copy.endOffset);
  const { startOffset, endOffset: pointEnd } = range;
  const endOffset = isExact ? pointEnd : copy.endOffset;
  const present = await stored.keys();
  const objects = copy.parts
    .filter((part) => part.endOffset > startOffset && part.baseOffset < endOffset)
    .map((part) => {
      const key = stored.keyOf(part);
      const read = async () => [await stored.readPart(part)];
      return { ...part, key, isPresent: present.has(key), maxTimestamp: copy.beganAtMs, read };
    });
  return { startOffset, endOffset, objects, pointEnd, epochs: copy.epochs };
}

function checkCoverage(
  key: string,
  { startOffset, endOffset }: LogRange,
  from: Offset,
  to: Offset,
): void {
  if (to < endOffset || (from > startOffset && startOffset < endOffset))
    throw damagedObject(
      key,
      `covers offsets ${from} to ${to} instead of ${startOffset} to ${endOffset}`,
    );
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

/** Splits objects into runs that are downloaded at once, so that many small ones take few round trips. */
export function* downloadGroups(objects: readonly ArchivedObject[]): Generator<ArchivedObject[]> {
  const group: ArchivedObject[] = [];
  let bytes = 0;
  for (const object of objects) {
    bytes += object.bytes;
    if (group.push(object) < 32 && bytes < 8 * 1024 * 1024) continue;
    yield group.splice(0);
    bytes = 0;
  }
  if (group.length > 0) yield group;
}

async function readExtent(bucket: PartitionBucket, extent: Extent): Promise<readonly Buffer[]> {
  const { baseOffset, endOffset, bytes } = extent;
  const { index, blocks } = await bucket.readWhole(extent);
  const buffers = blocks.map((block) => block.bytes);
  const aborted = new AbortedRanges(index.aborts, baseOffset, endOffset);
  return hideTransactions({ buffers, bytes, endOffset, aborted, release: () => undefined }).buffers;
}
