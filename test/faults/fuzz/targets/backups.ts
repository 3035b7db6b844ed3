import assert from 'node:assert/strict';
import { joinSections, splitSections } from '../../../../broker/backup/copy-format.ts';
import { parseStorageUrl } from '../../../../broker/config/storage-url.ts';
import { parseListing } from '../../../../broker/tiering/object-store/s3-store.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { FuzzTarget } from '../runner.ts';

/** The checksummed envelope of a backup's objects. The `messages` target covers their contents. */
export const backupCopyTarget: FuzzTarget = {
  name: 'backup-copy',
  async seeds() {
    return [Buffer.concat(joinSections([Buffer.from('first'), Buffer.from('second')]))];
  },
  check(input) {
    const copy = splitSections(input);
    if (copy !== undefined) assert.deepEqual(Buffer.concat(joinSections(copy)), input);
  },
};

/** Storage URLs and S3 listings, neither of which may yield a key that leaves its folder. */
export const storageTextTarget: FuzzTarget = {
  name: 'storage-text',
  async seeds() {
    return [
      's3://logs/a/b?region=eu-west-1&endpoint=https://host:9000',
      'file:///var/my%20logs',
      '<Contents><Key>a/b</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>',
    ].map((text) => Buffer.from(text));
  },
  check(input) {
    const keys = parseListing(input.toString(), 'a/')?.objects.map(({ key }) => key) ?? [];
    try {
      const location = parseStorageUrl(input.toString(), 'the input');
      if (location.kind === 's3') keys.push(location.prefix);
    } catch (error) {
      assert.ok(error instanceof HighwaterError);
    }
    for (const key of keys) assert.doesNotMatch(key, /(^|\/)[./]/);
  },
};
