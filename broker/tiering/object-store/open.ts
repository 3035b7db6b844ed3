import type { StorageLocation } from '../../config/storage-url.ts';
import { DirectoryStore } from './directory-store.ts';
import type { ObjectStore } from './object-store.ts';
import { type Environment, S3Client } from './s3-client.ts';
import { S3Store } from './s3-store.ts';

/** Does no I/O. `environment` supplies the `AWS_*` variables. */
export function openObjectStore(location: StorageLocation, environment: Environment): ObjectStore {
  return location.kind === 's3'
    ? new S3Store(location, new S3Client(location, environment))
    : new DirectoryStore(location.url, location.path);
}
