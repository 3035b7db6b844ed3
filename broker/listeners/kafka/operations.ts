/** Reports what a client may do, as Kafka does. */

import { operationCodes } from '../../../proto/kafka/acl-codes.ts';
import type { Admission } from '../../api/admission.ts';
import type { RequestContext } from '../../api/request.ts';
import type { Operation } from '../../security/authorizer.ts';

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
