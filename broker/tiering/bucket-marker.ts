/**
 * An empty object that identifies a cluster's bucket. It is written before the first topic uses
 * remote storage. A broker with a mistyped URL or an unmounted directory would otherwise conclude
 * that nothing was uploaded, and move records to a place where no other broker looks.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId } from '../../proto/model/ids.ts';
import type { ObjectStore } from './object-store/object-store.ts';

export async function writeMarker(store: ObjectStore, cluster: ClusterId): Promise<void> {
  await store.put(markerKey(cluster), []);
}

export async function requireMarker(store: ObjectStore, cluster: ClusterId): Promise<void> {
  const key = markerKey(cluster);
  if ((await store.get(key)) !== undefined) return;
  throw new HighwaterError(
    'REMOTE_STORAGE_UNAVAILABLE',
    `${store.url} is not this cluster's bucket, because it lacks the object ${key}; check that it is mounted, and that every broker has the same remote-storage`,
  );
}

function markerKey(cluster: ClusterId): string {
  return `clusters/${cluster}`;
}
