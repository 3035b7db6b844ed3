import { describe, expect, it } from 'vitest';
import { decideAcls, decideQuota, decideUser } from '../../../../controller/state/core/access.ts';
import type { Outcome } from '../../../../controller/state/core/decision.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { eachRecord, encodeRecords } from '../../../../proto/metadata/records.ts';
import { replaySnapshot } from '../../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../../proto/metadata/snapshot.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { credentialForSaltedPassword } from '../../../../proto/security/scram-credentials.ts';
import { after, clusterOf } from '../../../proto/metadata/metadata-builders.ts';
import { acl } from '../../../support/acls.ts';

const credential = credentialForSaltedPassword(
  { mechanism: 'SCRAM-SHA-256', iterations: 4_096, salt: Buffer.from('salt') },
  Buffer.alloc(32),
);
const changes: readonly ((image: MetadataImage) => Outcome<unknown>)[] = [
  (image) => decideAcls(image, { add: [acl('read topic a')], remove: [] }),
  (image) => decideUser(image, { name: 'anna', set: [credential], remove: [] }),
  (image) => decideQuota(image, { principal: 'User:*', connections: 3, validateOnly: false }),
];

describe('access changes', () => {
  it('survive a snapshot', () => {
    let image = clusterOf(1);
    for (const decide of changes) {
      const outcome = decide(image);
      if (outcome.kind === 'decided') image = after(image, ...outcome.records);
    }
    const { acls, users, quotas } = replaySnapshot(
      image.revision,
      eachRecord(encodeRecords(snapshotRecords(image))),
    ).image;
    expect([...acls.values(), ...users.values(), ...quotas.values()]).toEqual([
      acl('read topic a'),
      { name: 'anna', credentials: [credential] },
      { principal: 'User:*', connections: 3 },
    ]);
  });

  it.each([
    { principal: 'anna' },
    { principal: 'User:' },
    { host: 'example.org' },
    { host: '10.0.0.0/8' },
    { host: '10.0.0.256' },
    { operation: 'reed' },
    { permission: '' },
    { resourceName: '' },
    { resourceName: 'a\nb' },
    { resourceType: 'cluster' },
  ])('are rejected as a whole if one ACL has %j', (fields) => {
    const add = [acl('read topic a'), { ...acl('read topic b'), ...fields }];
    expect(decideAcls(clusterOf(1), { add, remove: [] })).toMatchObject({
      code: 'INVALID_REQUEST',
    });
  });

  it('cannot exceed the limit on ACLs', () => {
    const add = Array.from({ length: limits.maxAccessEntries + 1 }, (_, index) =>
      acl(`read topic t${index}`),
    );
    expect(decideAcls(clusterOf(1), { add, remove: [] })).toMatchObject({
      message: 'the cluster would have 20001 ACLs; the limit is 20000',
    });
  });
});
