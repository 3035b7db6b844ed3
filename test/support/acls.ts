/** Builders of ACLs, and a reference implementation of their meaning. */
import {
  type Acl,
  type AclOperation,
  clusterResourceName,
  parseNamePattern,
  type ResourceType,
} from '../../proto/model/access/acls.ts';

interface Question {
  readonly name: string;
  readonly host: string;
  readonly operation: AclOperation;
  readonly type: ResourceType;
  readonly resource: string;
}

const impliedBy: Partial<Record<AclOperation, readonly AclOperation[]>> = {
  describe: ['read', 'write', 'delete', 'alter'],
  'describe-configs': ['alter-configs'],
};

/** Written for clarity instead of speed, to check the broker against. */
export function referenceAllows(
  acls: readonly Acl[],
  { name, host, operation, type, resource }: Question,
): boolean {
  const matching = acls.filter(
    (acl) =>
      ['User:*', `User:${name}`].includes(acl.principal) &&
      ['*', host].includes(acl.host) &&
      acl.resourceType === type &&
      (acl.patternType === 'prefixed'
        ? resource.startsWith(acl.resourceName)
        : ['*', resource].includes(acl.resourceName)),
  );
  const has = (permission: string, operations: readonly string[]) =>
    matching.some((acl) => acl.permission === permission && operations.includes(acl.operation));
  return (
    !has('deny', ['all', operation]) &&
    has('allow', ['all', operation, ...(impliedBy[operation] ?? [])])
  );
}

/** Builds an ACL from text such as `write topic shop.*` or `alter cluster`. */
export function acl(text: string, overrides: Partial<Acl> = {}): Acl {
  const [operation, resourceType, name = clusterResourceName] = text.split(' ') as [
    AclOperation,
    ResourceType,
    string?,
  ];
  return {
    principal: 'User:tenant',
    host: '*',
    permission: 'allow',
    operation,
    resourceType,
    ...parseNamePattern(name),
    ...overrides,
  };
}

export function denial(text: string): Acl {
  return acl(text, { permission: 'deny' });
}
