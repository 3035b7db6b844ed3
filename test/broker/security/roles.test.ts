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

function authorize(roles: string, operation: Operation, resource: Resource): void {
  const authorizer = tokenAuthorizer(`secret bert ${roles}`);
  authorizer.authorize(authorizer.authenticate(credentials), operation, resource);
}

describe('scoped roles', () => {
  it.each<[string, Operation, Resource]>([
    ['produce:topic:orders', 'produce', topic('orders')],
    ['produce:topic:shop.*', 'produce', topic('shop.orders')],
    ['produce:topic:shop*', 'produce', topic('shop')],
    ['produce:topic:orders', 'produce', cluster],
    ['produce:topic:orders', 'read', cluster],
    ['produce:topic:orders', 'read', topic('wages')],
    ['consume:topic:*', 'consume', topic('wages')],
    ['consume:topic:orders,consume:group:billing', 'consume', group('billing')],
    ['consume:group:team:billing', 'consume', group('team:billing')],
    ['consume:topic:orders,consume', 'consume', topic('wages')],
  ])('%s may %s on %o', (roles, operation, resource) => {
    expect(() => authorize(roles, operation, resource)).not.toThrow();
  });

  it.each<[string, Operation, Resource]>([
    ['produce:topic:orders', 'produce', topic('orders-2')],
    ['produce:topic:shop.*', 'produce', topic('shop_orders')],
    ['produce:topic:shop.*', 'produce', topic('old.shop.orders')],
    ['produce:topic:orders', 'consume', topic('orders')],
    ['produce:topic:*', 'admin', cluster],
    ['consume:topic:*', 'produce', cluster],
    ['consume:topic:*', 'consume', cluster],
    ['consume:topic:*', 'consume', group('billing')],
    ['consume:group:*', 'consume', topic('orders')],
    ['produce:topic:orders,consume:topic:wages', 'produce', topic('wages')],
  ])('%s may not %s on %o', (roles, operation, resource) => {
    expect(() => authorize(roles, operation, resource)).toThrow(
      expect.objectContaining({ code: 'PERMISSION_DENIED' }),
    );
  });

  it('lists the roles of the principal when it denies access', () => {
    expect(() => authorize('read,consume:topic:orders', 'consume', group('billing'))).toThrow(
      'principal "bert" is not authorized to consume as group "billing" (roles: read, consume:topic:orders)',
    );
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
