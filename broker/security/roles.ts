/**
 * Role-based authorization. `produce` and `consume` apply to all resources unless they are scoped:
 * `produce:topic:orders`, `consume:topic:shop.*`, `consume:group:billing-*`.
 *
 * A scope protects records and group offsets. Every role may `read` all metadata, because clients
 * subscribe to it as a whole.
 */
import { isTopicName } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Operation, Principal, Resource, Role } from './authorizer.ts';

const operationsByRole: ReadonlyMap<string, readonly Operation[]> = new Map([
  ['admin', ['admin', 'produce', 'consume', 'read']],
  ['produce', ['produce', 'read']],
  ['consume', ['consume', 'read']],
  ['read', ['read']],
]);

/** The valid roles, for error messages. */
export const validRoles =
  'admin, produce, consume, read, or produce:topic:NAME, consume:topic:NAME, consume:group:NAME, where a NAME may end in *';

const scopedRolePattern = /^(produce(?=:topic:)|consume):(topic|group):(?=.)([^*]*)(\*?)$/;

/** Returns undefined if the role is malformed or its scope could never match. */
export function parseRole(text: string): Role | undefined {
  const [, baseRole = text, kind, name = '', star] = scopedRolePattern.exec(text) ?? [];
  const operations = operationsByRole.get(baseRole);
  if (operations === undefined) return undefined;
  if (kind !== 'topic' && kind !== 'group') return { text, operations };
  const isPrefix = star === '*';
  if (kind === 'topic' && !isTopicName(isPrefix ? `${name}x` : name)) return undefined;
  return { text, operations, scope: { kind, name, isPrefix } };
}

/** Throws PERMISSION_DENIED unless one of the principal's roles allows it. */
export function authorizeByRole(
  principal: Principal,
  operation: Operation,
  resource: Resource,
): void {
  for (const role of principal.roles) if (allows(role, operation, resource)) return;
  const action = describeAction(operation, resource);
  const roles = principal.roles.map(({ text }) => text).join(', ');
  throw new HighwaterError(
    'PERMISSION_DENIED',
    `principal "${principal.name}" is not authorized to ${action} (roles: ${roles})`,
    { facts: { principal: principal.name, operation } },
  );
}

function allows({ operations, scope }: Role, operation: Operation, resource: Resource): boolean {
  if (!operations.includes(operation)) return false;
  if (scope === undefined || operation === 'read') return true;
  // Allocating a producer ID is a cluster operation, but any producer may do it: a producer epoch
  // only fences in the partitions that it is written to.
  if (resource.kind === 'cluster') return operation === 'produce';
  if (resource.kind !== scope.kind) return false;
  return scope.isPrefix ? resource.name.startsWith(scope.name) : resource.name === scope.name;
}

function describeAction(operation: Operation, resource: Resource): string {
  const consume = resource.kind === 'group' ? 'consume as' : 'consume from';
  const actions = { admin: 'administer', produce: 'produce to', consume, read: 'describe' };
  const target =
    resource.kind === 'cluster' ? 'the cluster' : `${resource.kind} "${resource.name}"`;
  return `${actions[operation]} ${target}`;
}
