import { describe, expect, it } from 'vitest';
import { AccessControl } from '../../../broker/security/access-control.ts';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { permissionsKey } from '../../../broker/security/authenticator.ts';
import { Authorizer, type Operation, type Resource } from '../../../broker/security/authorizer.ts';
import { parseRole } from '../../../broker/security/core/acl-index.ts';
import { tokenAuthenticator } from '../../../broker/security/token-authenticator.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { groupSubject, summarySubject } from '../../../proto/model/cluster/event-subjects.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { after, clusterOf } from '../../proto/metadata/metadata-builders.ts';
import { acl, denial } from '../../support/acls.ts';

const credentials = { headers: { authorization: 'Bearer secret' }, certificateSubject: undefined };
const cluster: Resource = { kind: 'cluster' };
const topic = (name: string): Resource => ({ kind: 'topic', name });
const group = (name: string): Resource => ({ kind: 'group', name });

function allows(roles: string, operation: Operation, resource: Resource): boolean {
  const image = clusterOf(1);
  const access = new AccessControl(
    tokenAuthenticator(`secret bert ${roles}`),
    () => image,
    new AuditLog(silentLogger, nodeClock),
  );
  return access.authorizer.allows(
    access.authenticate(credentials, '10.0.0.1:1'),
    operation,
    resource,
  );
}

describe('scoped roles', () => {
  it.each<[string, Operation, Resource]>([
    ['produce:topic:orders', 'write', topic('orders')],
    ['produce:topic:shop.*', 'write', topic('shop.orders')],
    ['produce:topic:shop*', 'write', topic('shop')],
    ['produce:topic:orders', 'describe', cluster],
    ['admin', 'read', topic('__groups')],
    ['consume:topic:*', 'read', topic('wages')],
    ['consume:topic:orders,consume:group:billing', 'read', group('billing')],
    ['consume:group:team:billing', 'read', group('team:billing')],
    ['consume:topic:orders,consume', 'read', topic('wages')],
  ])('%s may %s on %o', (roles, operation, resource) => {
    expect(allows(roles, operation, resource)).toBe(true);
  });

  it.each<[string, Operation, Resource]>([
    ['produce:topic:orders', 'write', topic('orders-2')],
    ['produce:topic:shop.*', 'write', topic('shop_orders')],
    ['produce:topic:shop.*', 'write', topic('old.shop.orders')],
    ['produce:topic:orders', 'read', topic('orders')],
    ['produce:topic:*', 'alter', cluster],
    ['produce:topic:orders', 'describe', topic('wages')],
    ['consume', 'read', topic('__groups')],
    ['none', 'describe', cluster],
    ['consume:topic:*', 'write', cluster],
    ['consume:topic:*', 'read', cluster],
    ['consume:topic:*', 'read', group('billing')],
    ['consume:group:*', 'read', topic('orders')],
    ['produce:topic:orders,consume:topic:wages', 'write', topic('wages')],
  ])('%s may not %s on %o', (roles, operation, resource) => {
    expect(allows(roles, operation, resource)).toBe(false);
  });

  it.each([
    ...['admin:topic:orders', 'read:topic:orders', 'produce:group:billing', 'produce:orders'],
    ...['consume:group:', 'consume:topic:', 'consume:topic:*.orders', 'consume:group:a*b'],
    ...['consume:topic:shop/*', 'consume:topic:a:b', 'consume:cluster:x', 'read,', 'constructor'],
  ])('rejects the malformed role %s', (roles) => {
    expect(() => tokenAuthenticator(`secret bert ${roles}`)).toThrow(
      'tokens file, line 1: expected',
    );
  });

  it('treats a changed scope, but not role order, as a change of permissions', () => {
    const key = (roles: string) =>
      permissionsKey(tokenAuthenticator(`secret bert ${roles}`).authenticate(credentials));
    expect(key('consume:topic:shop*')).not.toBe(key('consume:topic:shop'));
    expect(key('read,produce,read')).toBe(key('produce,read'));
  });
});

describe('Authorizer', () => {
  const tenant = { name: 'tenant', host: '10.0.0.1', roles: [parseRole('admin') ?? []].flat() };
  const create = (image: () => MetadataImage) =>
    new Authorizer(image, new AuditLog(silentLogger, nodeClock));
  const withDenial = after(clusterOf(1), record('aclAdded', denial('all topic wages')));

  it('rejects requests with a retriable error until the ACLs are loaded', () => {
    const authorizer = create(() => emptyImage);
    expect(authorizer.allows(tenant, 'read', topic('orders'))).toBe(false);
    expect(authorizer.deny(tenant, 'read', topic('orders')).code).toBe('LEADER_NOT_AVAILABLE');
    expect(authorizer.allows(tenant, 'describe', cluster)).toBe(true);
  });

  it('lets a denial override a role, but not the super-user', () => {
    const authorizer = create(() => withDenial);
    expect(authorizer.allows(tenant, 'read', topic('wages'))).toBe(false);
    expect(authorizer.allows({ ...tenant, isSuperUser: true }, 'read', topic('wages'))).toBe(true);
  });

  it('hides events that name a hidden topic, or may do so', () => {
    const subjects = ['wages/0', 'orders/0', 'broker 1', summarySubject(30, 'orders/0')];
    const authorizer = create(() => withDenial);
    expect(
      subjects.filter((subject) =>
        authorizer.maySeeEvent(tenant, { kind: 'isr-changed', subject }),
      ),
    ).toEqual(['orders/0', 'broker 1']);
  });

  it('hides events that name a hidden group', () => {
    const image = after(clusterOf(1), record('aclAdded', denial('all group hr/wages')));
    const maySee = (name: string) =>
      create(() => image).maySeeEvent(tenant, {
        kind: 'transaction-resolved',
        subject: groupSubject(name),
      });
    expect([maySee('hr/wages'), maySee('billing')]).toEqual([false, true]);
  });

  it('grants nothing for the address on whose behalf a client claims to act', () => {
    const image = after(
      clusterOf(1),
      record('aclAdded', acl('read topic wages', { host: '10.0.0.2' })),
    );
    const claimant = { ...tenant, roles: [], onBehalfOf: '10.0.0.2' };
    expect(create(() => image).allows(claimant, 'read', topic('wages'))).toBe(false);
  });

  it.each([
    ['aclAdded', acl('read topic a'), ['granted']],
    ['aclRemoved', denial('all topic wages'), ['granted']],
    ['aclAdded', { ...denial('read topic a'), principal: 'User:*' }, ['revoked']],
    ['aclAdded', { ...denial('read topic a'), principal: 'User:other' }, []],
    ['aclAdded', { ...denial('read topic a'), host: '10.0.0.2' }, []],
  ] as const)('reports %s %j to a watcher as %j', (kind, changed, expected) => {
    let image = withDenial;
    const authorizer = create(() => image);
    authorizer.notifyWatchers();
    const seen: string[] = [];
    for (const change of ['granted', 'revoked'] as const)
      authorizer.watch(tenant, change, () => seen.push(change));
    image = after(image, record(kind, changed));
    authorizer.notifyWatchers();
    expect(seen).toEqual(expected);
  });
});
