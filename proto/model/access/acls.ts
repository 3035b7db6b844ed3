/** The vocabulary of access control lists. It is Kafka's, with locks as an extra resource type. */

import { limits } from '../limits/limits.ts';
import { canonicalIpAddress } from '../network/host-port.ts';

/** The operations that apply to each type of resource. */
export const operationsByResourceType = {
  topic: [
    'read',
    'write',
    'create',
    'delete',
    'alter',
    'describe',
    'describe-configs',
    'alter-configs',
  ],
  group: ['read', 'delete', 'describe', 'describe-configs', 'alter-configs'],
  cluster: [
    'create',
    'alter',
    'describe',
    'cluster-action',
    'describe-configs',
    'alter-configs',
    'idempotent-write',
  ],
  'transactional-id': ['write', 'describe'],
  lock: ['write', 'delete', 'describe'],
} as const satisfies Record<ResourceType, readonly AclOperation[]>;

/** A type of resource that ACLs protect. */
export type ResourceType = 'topic' | 'group' | 'cluster' | 'transactional-id' | 'lock';

/** An operation that an ACL allows or denies. `all` stands for every other one. */
export type AclOperation =
  | 'read'
  | 'write'
  | 'create'
  | 'delete'
  | 'alter'
  | 'describe'
  | 'describe-configs'
  | 'alter-configs'
  | 'cluster-action'
  | 'idempotent-write'
  | 'all';

/** The name of the only resource of type `cluster`. Kafka's tools expect this spelling. */
export const clusterResourceName = 'kafka-cluster';

/** A rule that allows or denies one operation to one principal. A denial overrides any allowance. */
export interface Acl {
  /** `User:NAME`, or `User:*` for every authenticated client. */
  readonly principal: string;
  /** The client's IP address, or `*` for any. */
  readonly host: string;
  readonly permission: 'allow' | 'deny';
  readonly operation: AclOperation;
  readonly resourceType: ResourceType;
  /** A name or a prefix, depending on `patternType`. The literal name `*` matches every name. */
  readonly resourceName: string;
  readonly patternType: 'literal' | 'prefixed';
}

/** An ACL without the client that it applies to. */
export type AclRule = Omit<Acl, 'principal' | 'host'>;

/** An ACL from outside, before {@link parseAcl} has validated it. */
export type UncheckedAcl = Readonly<Record<keyof Acl, string>>;

/** Selects ACLs. Each field that is set must be equal. */
export type AclFilter = { readonly [Field in keyof Acl]?: string | undefined } & {
  /** Selects the ACLs that apply to this resource name, including prefixes and `*`. */
  readonly appliesTo?: string | undefined;
};

export const principalPrefix = 'User:';

const fields = [
  'principal',
  'resourceType',
  'resourceName',
  'patternType',
  'operation',
  'permission',
  'host',
] as const;

const choices = [
  ['permission', ['allow', 'deny']],
  ['operation', [...new Set(Object.values(operationsByResourceType).flat()), 'all']],
  ['resourceType', Object.keys(operationsByResourceType)],
  ['patternType', ['literal', 'prefixed']],
] as const;

/** Returns the ACL, or a message if it is invalid. A mistyped denial must not silently do nothing. */
export function parseAcl(acl: UncheckedAcl): Acl | string {
  for (const [field, values] of choices)
    if (!values.some((value) => value === acl[field]))
      return invalid(field, acl[field], `one of ${values.join(', ')}`);
  const { principal, host, resourceType, resourceName } = acl;
  if (host !== '*' && canonicalIpAddress(host) === undefined)
    return invalid('host', host, 'an IP address or *');
  if (resourceType === 'cluster' && resourceName !== clusterResourceName)
    return invalid('cluster name', resourceName, clusterResourceName);
  return (
    validatePrincipal(principal) ?? validateName('resource name', resourceName) ?? (acl as Acl)
  );
}

/** Accepts what a person types: a principal, or just the name of a user. */
export function asPrincipal(text: string): string {
  return text.startsWith(principalPrefix) ? text : principalPrefix + text;
}

/** Returns a message unless the text has the form `User:NAME`. */
export function validatePrincipal(principal: string): string | undefined {
  if (!principal.startsWith(principalPrefix))
    return invalid('principal', principal, 'User:NAME or User:*');
  return validateName('principal name', principal.slice(principalPrefix.length));
}

/**
 * Returns a message if a name is empty or too long, could manipulate a terminal when printed, or has a
 * lone surrogate, which UTF-8 would store as another name.
 */
export function validateName(label: string, name: string): string | undefined {
  if (name !== '' && name.length <= limits.maxClientIdBytes && !/[\p{Cc}\p{Cs}]/u.test(name))
    return undefined;
  return invalid(label, name, `1 to ${limits.maxClientIdBytes} printable characters`);
}

function invalid(label: string, value: string, expected: string): string {
  return `invalid ${label} ${JSON.stringify(value.slice(0, 100))}: expected ${expected}`;
}

/** Identifies an ACL. Keys sort by principal, then by resource. */
export function aclKey(acl: UncheckedAcl): string {
  return fields.map((field) => acl[field]).join('\n');
}

export function matchesFilter(acl: Acl, filter: AclFilter): boolean {
  if (fields.some((field) => (filter[field] ?? acl[field]) !== acl[field])) return false;
  const { appliesTo } = filter;
  if (appliesTo === undefined) return true;
  const prefix = prefixOf(acl);
  return prefix === undefined ? appliesTo === acl.resourceName : appliesTo.startsWith(prefix);
}

type NamePattern = Pick<Acl, 'resourceName' | 'patternType'>;

/** The start of every name that a pattern matches, or undefined if it matches just one name. */
export function prefixOf({ resourceName, patternType }: NamePattern): string | undefined {
  if (patternType === 'prefixed') return resourceName;
  return resourceName === '*' ? '' : undefined;
}

/** Parses `orders`, `shop.*` or `*`. */
export function parseNamePattern(text: string): NamePattern {
  return text !== '*' && text.endsWith('*')
    ? { resourceName: text.slice(0, -1), patternType: 'prefixed' }
    : { resourceName: text, patternType: 'literal' };
}

export function formatNamePattern({ resourceName, patternType }: NamePattern): string {
  return patternType === 'prefixed' ? `${resourceName}*` : resourceName;
}
