/**
 * Role-based authorization. `produce` and `consume` apply to all resources unless they are scoped:
 * `produce:topic:orders`, `consume:topic:shop.*`, `consume:group:billing-*`.
 *
 * A scope protects records and group offsets. Every role may `read` all metadata, because clients
 * subscribe to it as a whole.
 */
import { isTopicName } from '../../proto/metadata/topic-name.ts';
import type { AclOperation, ResourceType } from '../../proto/model/acls.ts';
import type { Role } from './authorizer.ts';
import type { Rule } from './core/permissions.ts';

type Grants = readonly (readonly [ResourceType, AclOperation])[];

const describeAll: Grants = [
  ['cluster', 'describe'],
  ['cluster', 'describe-configs'],
  ['topic', 'describe'],
  ['topic', 'describe-configs'],
  ['group', 'describe'],
  ['group', 'describe-configs'],
  ['transactional-id', 'describe'],
  ['lock', 'describe'],
];

const grantsByRole = new Map<string, Grants>([
  [
    'admin',
    [
      ['cluster', 'all'],
      ['topic', 'all'],
      ['group', 'all'],
      ['transactional-id', 'all'],
      ['lock', 'all'],
    ],
  ],
  [
    'produce',
    [...describeAll, ['topic', 'write'], ['transactional-id', 'write'], ['lock', 'write']],
  ],
  ['consume', [...describeAll, ['topic', 'read'], ['group', 'read'], ['group', 'delete']]],
  ['read', describeAll],
]);

/** The valid roles, for error messages. */
export const validRoles =
  'admin, produce, consume, read, or produce:topic:NAME, consume:topic:NAME, consume:group:NAME, where a NAME may end in *';

const scopedRolePattern = /^(produce(?=:topic:)|consume):(topic|group):(?=.)([^*]*)(\*?)$/;

/** Returns undefined if the role is malformed or its scope could never match. */
export function parseRole(text: string): Role | undefined {
  const [, baseRole = text, kind, name = '', star] = scopedRolePattern.exec(text) ?? [];
  const grants = grantsByRole.get(baseRole);
  if (grants === undefined) return undefined;
  if (kind === undefined) return { text, rules: allow(grants, '', true) };
  const isPrefix = star === '*';
  if (kind === 'topic' && !isTopicName(isPrefix ? `${name}x` : name)) return undefined;
  const scoped = grants.filter(([type]) => type === kind);
  return { text, rules: [...allow(scoped, name, isPrefix), ...allow(describeAll, '', true)] };
}

function allow(grants: Grants, resourceName: string, isPrefix: boolean): Rule[] {
  const patternType = isPrefix ? 'prefixed' : 'literal';
  return grants.map(([resourceType, operation]) => ({
    permission: 'allow',
    operation,
    resourceType,
    resourceName,
    patternType,
  }));
}
