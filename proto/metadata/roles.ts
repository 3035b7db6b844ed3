/**
 * Roles are shorthand for sets of ACLs. `produce` and `consume` apply to all names unless they are
 * scoped: `produce:topic:orders`, `consume:topic:shop.*`, `consume:group:billing-*`.
 */

import {
  type AclOperation,
  type AclRule,
  clusterResourceName,
  parseNamePattern,
  type ResourceType,
} from '../model/access/acls.ts';
import { isTopicName } from './topic-name.ts';

type Grant = readonly [ResourceType, AclOperation];

const describeAll: readonly Grant[] = [
  ['cluster', 'describe'],
  ['cluster', 'describe-configs'],
  ['topic', 'describe'],
  ['topic', 'describe-configs'],
  ['group', 'describe'],
  ['group', 'describe-configs'],
  ['transactional-id', 'describe'],
  ['lock', 'describe'],
];

const grantsByRole = new Map<string, readonly Grant[]>([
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
  ['none', []],
]);

/** The valid roles, for error messages. */
export const validRoles =
  'admin, produce, consume, read, none, produce:topic:NAME, produce:transactional-id:NAME, produce:lock:NAME, consume:topic:NAME and consume:group:NAME, where a NAME may end in *';

const scopedRole =
  /^(produce:(?:topic|transactional-id|lock)|consume:(?:topic|group)):([^*]+\*?|\*)$/;

/** Returns undefined if the role is malformed or its scope could never match. */
export function rulesOfRole(text: string): AclRule[] | undefined {
  const [, scope, names = '*'] = scopedRole.exec(text) ?? [];
  const [role = text, scopeType] = scope?.split(':') ?? [];
  if (scopeType === 'topic' && !isTopicName(names.replace('*', 'x'))) return undefined;
  // A scoped role may still describe the cluster, which admits it to the web console.
  const isInScope = ([type, operation]: Grant): boolean =>
    scopeType === undefined ||
    type === scopeType ||
    (type === 'cluster' && operation === 'describe');
  return grantsByRole
    .get(role)
    ?.filter(isInScope)
    .map(([resourceType, operation]) => ({
      permission: 'allow',
      operation,
      resourceType,
      ...parseNamePattern(resourceType === 'cluster' ? clusterResourceName : names),
    }));
}
