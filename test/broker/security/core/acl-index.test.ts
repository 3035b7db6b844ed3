import { describe, expect, it } from 'vitest';
import { AclIndex } from '../../../../broker/security/core/acl-index.ts';
import { type Acl, operationsByResourceType } from '../../../../proto/model/access/acls.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../../sim/world.ts';
import { acl, referenceAllows } from '../../../support/acls.ts';

const tenant = { name: 'tenant', host: '10.0.0.1', roles: [] };
const stems = ['a', 'aa', 'aab', 'ab', 'abb', 'b', 'ba'];
const names = ['z', ...stems, ...stems.map((stem) => `${stem}z`)];

function randomAcl(random: SeededRandom): Acl {
  const pattern = choose(random, ['*', ...stems, ...stems.map((stem) => `${stem}*`)]);
  return acl(
    `${choose(random, [...operationsByResourceType.topic, 'all'])} ${choose(random, ['topic', 'topic', 'group'])} ${pattern}`,
    {
      principal: choose(random, ['User:tenant', 'User:tenant', 'User:*', 'User:other']),
      host: choose(random, ['*', '*', '10.0.0.1', '10.0.0.2']),
      permission: random.below(4) === 0 ? 'deny' : 'allow',
    },
  );
}

describe('AclIndex', () => {
  it('agrees with the reference implementation on random ACLs', { tags: 'slow' }, () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = new SeededRandom(seed);
      const acls = Array.from({ length: random.below(60) }, () => randomAcl(random));
      const index = new AclIndex(acls);
      for (const operation of operationsByResourceType.topic) {
        const allowed = names.filter((resource) =>
          referenceAllows(acls, { ...tenant, operation, type: 'topic', resource }),
        );
        expect(
          [
            names.filter((name) => index.allows(tenant, operation, 'topic', name)),
            index.allowsAny(tenant, operation, 'topic'),
            index.allowsAll(tenant, operation, 'topic'),
          ],
          `seed ${seed}, ${operation}`,
        ).toEqual([allowed, allowed.length > 0, allowed.length === names.length]);
      }
    }
  });

  it.each([
    ['0:0:0:0:0:0:0:1', '::1'],
    ['::ffff:10.0.0.1', '10.0.0.1'],
  ])('applies an ACL for host %s to a client at %s', (written, host) => {
    const index = new AclIndex([acl('read topic a', { host: written })]);
    expect(index.allows({ ...tenant, host }, 'read', 'topic', 'a')).toBe(true);
  });
});
