import { describe, expect, it } from 'vitest';
import {
  type Operation,
  permissionsKey,
  type Resource,
} from '../../../broker/security/authorizer.ts';
import { tokenAuthorizer } from '../../../broker/security/token-authorizer.ts';

const credentials = { headers: { authorization: 'Bearer secret' }, certificateSubject: undefined };
const cluster: Resource = { kind: 'cluster' };
const topic = (name: string): Resource => ({ kind: 'topic', name });
const group = (name: string): Resource => ({ kind: 'group', name });

function allows(roles: string, operation: Operation, resource: Resource): boolean {
  const authorizer = tokenAuthorizer(`secret bert ${roles}`);
  return authorizer.allows(authorizer.authenticate(credentials), operation, resource);
}

describe('scoped roles', () => {
  it.each<[string, Operation, Resource]>([
    ['produce:topic:orders', 'write', topic('orders')],
    ['produce:topic:shop.*', 'write', topic('shop.orders')],
    ['produce:topic:shop*', 'write', topic('shop')],
    ['produce:topic:orders', 'describe', cluster],
    ['produce:topic:orders', 'describe', topic('wages')],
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
    expect(() => tokenAuthorizer(`secret bert ${roles}`)).toThrow('tokens file, line 1: expected');
  });

  it('treats a changed scope, but not role order, as a change of permissions', () => {
    const key = (roles: string) =>
      permissionsKey(tokenAuthorizer(`secret bert ${roles}`).authenticate(credentials));
    expect(key('consume:topic:shop*')).not.toBe(key('consume:topic:shop'));
    expect(key('read,produce,read')).toBe(key('produce,read'));
  });
});
