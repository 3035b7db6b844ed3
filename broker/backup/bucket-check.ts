/**
 * Refuses a bucket that another version wrote. The format is read from the objects themselves, because
 * losing a separate version object would make a good backup unusable.
 */

import { unsupportedFormat } from '../storage/unsupported-format.ts';
import { bucketFormat, decodeManifest } from '../tiering/bucket-format.ts';
import type { ObjectStore } from '../tiering/object-store/object-store.ts';
import { listArchives, listManifests, PartitionBucket } from '../tiering/partition-bucket.ts';
import { catalogKey } from './backup-bucket.ts';
import { splitSections } from './copy-format.ts';

/**
 * Throws UNSUPPORTED_VERSION if the bucket is in another format. Corruption is left to its readers. So
 * is an unreadable object, such as one in an archival storage class, if another shows the format.
 */
export async function checkBucketFormat(store: ObjectStore): Promise<void> {
  const readErrors: unknown[] = [];
  let isConfirmed = false;
  for await (const key of sampleKeys(store)) {
    const format = await readFormat(store, key).catch(
      (error: unknown) => void readErrors.push(error),
    );
    if (format === bucketFormat) isConfirmed = true;
    else if (format !== undefined)
      throw unsupportedFormat(
        { path: `${store.url}/${key}`, format, supported: bucketFormat },
        'use another bucket or prefix',
      );
  }
  if (!isConfirmed && readErrors.length > 0) throw readErrors[0];
}

/** Returns the format in which an object was written, or undefined if it is missing or has no magic. */
async function readFormat(store: ObjectStore, key: string): Promise<number | undefined> {
  const header = await store.get(key, { range: { start: 0, end: 4 } });
  const digit = /^HW[BM](\d)$/.exec(String.fromCharCode(...(header?.bytes ?? [])))?.[1];
  if (digit === undefined) return undefined;
  if (Number(digit) === bucketFormat) return bucketFormat;
  // If the checksum matches with our own digit, the stored digit is merely corrupt.
  const repaired = Buffer.from((await store.get(key))?.bytes ?? []);
  repaired[3] = String(bucketFormat).charCodeAt(0);
  const decoded = decodeManifest(repaired) ?? splitSections(repaired);
  return decoded === undefined ? Number(digit) : bucketFormat;
}

/** Yields the catalog, what earlier formats had in its place, and one manifest. */
async function* sampleKeys(store: ObjectStore): AsyncIterable<string> {
  yield catalogKey;
  for (const cluster of await store.folders('backups/')) yield `backups/${cluster}/metadata`;
  for (const archive of await listArchives(store))
    for await (const partition of listManifests(store, archive)) {
      yield new PartitionBucket(store, partition).manifestKey;
      return;
    }
}

/**
 * Returns a store that changes nothing until the bucket's format has been checked. Checking at
 * start-up is not enough, because a node also starts while its bucket is unreachable.
 */
export function withFormatCheck(store: ObjectStore): ObjectStore {
  let checked: Promise<void> | undefined;
  const checkFormat = (): Promise<void> => {
    checked ??= checkBucketFormat(store).catch((error: unknown) => {
      checked = undefined;
      throw error;
    });
    return checked;
  };
  return {
    url: store.url,
    // The store's own check writes a probe.
    check: () => checkFormat().then(() => store.check?.()),
    put: (key, parts, options) => checkFormat().then(() => store.put(key, parts, options)),
    remove: (key) => checkFormat().then(() => store.remove(key)),
    get: store.get.bind(store),
    list: store.list.bind(store),
    folders: store.folders.bind(store),
    close: store.close.bind(store),
    settled: store.settled.bind(store),
  };
}
