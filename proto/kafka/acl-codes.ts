/** Kafka's numbers for the parts of an ACL. */

import { type Acl, type AclOperation, parseAcl } from '../model/access/acls.ts';
import type { createAclsApi } from './messages/security.ts';
import type { RequestOf } from './schema.ts';

export type Codes = Readonly<Record<string, number>>;

export const resourceTypeCodes: Codes = { topic: 2, group: 3, cluster: 4, 'transactional-id': 5 };
export const patternTypeCodes = { literal: 3, prefixed: 4 };
export const permissionCodes = { deny: 2, allow: 3 };
/** In a filter, matches every value of an enum. */
export const anyCode = 1;

export const operationCodes: Readonly<Record<AclOperation, number>> = {
  all: 2,
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  'cluster-action': 9,
  'describe-configs': 10,
  'alter-configs': 11,
  'idempotent-write': 12,
};

/** An unknown code gets a name that is invalid in an ACL, and that matches nothing in a filter. */
export function nameOf(codes: Codes, code: number): string {
  return Object.keys(codes).find((name) => codes[name] === code) ?? `code ${code}`;
}

/** Returns the ACL, or a message if Highwater has none like it. */
export function fromCreation(
  creation: RequestOf<typeof createAclsApi>['creations'][number],
): Acl | string {
  const { principal, host, resourceName } = creation;
  return parseAcl({
    principal,
    host,
    resourceName,
    resourceType: nameOf(resourceTypeCodes, creation.resourceType),
    patternType: nameOf(patternTypeCodes, creation.resourcePatternType),
    operation: nameOf(operationCodes, creation.operation),
    permission: nameOf(permissionCodes, creation.permissionType),
  });
}
