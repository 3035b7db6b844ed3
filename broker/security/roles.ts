/**
 * What a role allows. `produce` and `consume` hold for everything, or for what their scope names:
 * `produce:topic:orders`, `consume:topic:shop.*`, `consume:group:billing-*`.
 *
 * A scope guards records and the offsets of groups. Every role may `read` all metadata, which clients
 * follow as a whole.
 */
import { isTopicName } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Operation, Principal, Resource, Role } from './authorizer.ts';

const included: ReadonlyMap<string, readonly Operation[]> = new Map([
  ['admin', ['admin', 'produce', 'consume', 'read']],
  ['produce', ['produce', 'read']],
  ['consume', ['consume', 'read']],
  ['read', ['read']],
]);

/** For whoever has written something else. */
export const rolesExpected =
  'admin, produce, consume, read, or produce:topic:NAME, consume:topic:NAME, consume:group:NAME, where a NAME may end in *';

const scoped = /^(produce(?=:topic:)|consume):(topic|group):(?=.)([^*]*)(\*?)$/;

/** Undefined for a text that is no role, or one that could never hold for anything. */
export function roleOf(text: string): Role | undefined {
  const [, plain = text, kind, name = '', star] = scoped.exec(text) ?? [];
  const operations = included.get(plain);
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
  const what = resource.kind === 'cluster' ? 'the cluster' : `${resource.kind} ${resource.name}`;
  const held = principal.roles.map(({ text }) => text).join(', ');
  throw new HighwaterError(
    'PERMISSION_DENIED',
    `${principal.name} may not ${operation} on ${what}, with the roles ${held}`,
    { facts: { principal: principal.name, operation } },
  );
}

function allows({ operations, scope }: Role, operation: Operation, resource: Resource): boolean {
  if (!operations.includes(operation)) return false;
  if (scope === undefined || operation === 'read') return true;
  // Asking for a producer id touches nobody: an epoch fences only in the partitions that it is written to.
  if (resource.kind === 'cluster') return operation === 'produce';
  if (resource.kind !== scope.kind) return false;
  return scope.isPrefix ? resource.name.startsWith(scope.name) : resource.name === scope.name;
}
