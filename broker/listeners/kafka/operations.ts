/** Kafka's numbers for ACL operations. */

import type { AclOperation } from '../../../proto/model/acls.ts';
import type { Admission } from '../../api/admission.ts';
import type { RequestContext } from '../../api/request.ts';
import type { Operation } from '../../security/authorizer.ts';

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

/** Encodes an `authorizedOperations` field, which has one bit per operation. */
export function operationBits(operations: readonly Operation[]): number {
  return operations.reduce((bits, operation) => bits | (1 << operationCodes[operation]), 0);
}

/** The `authorizedOperations` field of a group's description. */
export function groupOperations(admission: Admission, context: RequestContext, name: string) {
  return {
    authorizedOperations: operationBits(
      admission.authorizedOperations(context, { kind: 'group', name }),
    ),
  };
}
