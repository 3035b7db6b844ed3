import { describe, expect, it } from 'vitest';
import { AccessControl } from '../../../broker/security/access-control.ts';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { permissionsKey } from '../../../broker/security/authenticator.ts';
import type { Operation, Resource } from '../../../broker/security/authorizer.ts';
import { tokenAuthenticator } from '../../../broker/security/token-authenticator.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { clusterOf } from '../../proto/metadata/metadata-builders.ts';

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
