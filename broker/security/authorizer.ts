/**
 * The authentication and authorization interface used by every listener. Unauthenticated clients
 * cannot learn whether a topic exists (row F24). A principal with any role can see all names.
 */

import type { AclOperation, ResourceType } from '../../proto/model/acls.ts';
import type { RpcCallContext } from '../../proto/runtime/rpc.ts';
import type { Rule } from './core/permissions.ts';

export type Operation = Exclude<AclOperation, 'all'>;

export type Resource =
  | { readonly kind: 'cluster' }
  | { readonly kind: Exclude<ResourceType, 'cluster'>; readonly name: string };

export interface Role {
  /** The role as written in the tokens file. */
  readonly text: string;
  readonly rules: readonly Rule[];
}

export interface Principal {
  readonly name: string;
  readonly roles: readonly Role[];
}

/** The request headers and the verified certificate subject that a client presented. */
export type Credentials = Pick<RpcCallContext, 'headers' | 'certificateSubject'>;

export interface Authorizer {
  /**
   * Identifies the client. Throws UNAUTHENTICATED if required credentials are missing or unknown.
   */
  authenticate(credentials: Credentials): Principal;
  allows(principal: Principal, operation: Operation, resource: Resource): boolean;
  /** Whether the operation is allowed on at least one resource of this type. */
  allowsAny(principal: Principal, operation: Operation, type: ResourceType): boolean;
  /**
   * Calls `onChanged` once if the credentials are revoked or their principal or roles change, so
   * that long-lived streams can be closed. Returns a function that stops watching. Absent if
   * permissions never change.
   */
  watch?(credentials: Credentials, onChanged: () => void): () => void;
}

/** A key that is equal for principals with the same name and set of roles. */
export function permissionsKey({ name, roles }: Principal): string {
  return [name, ...new Set(roles.map(({ text }) => text).sort())].join(' ');
}

/** Used when no tokens file is configured. */
export const allowAllAuthorizer: Authorizer = {
  authenticate: ({ certificateSubject }) => ({
    name: certificateSubject ?? 'anonymous',
    roles: [],
  }),
  allows: () => true,
  allowsAny: () => true,
};

/** The message and facts of a PERMISSION_DENIED error. */
export function describeDenial({ name }: Principal, operation: Operation, resource: Resource) {
  const target =
    resource.kind === 'cluster' ? 'the cluster' : `${resource.kind} "${resource.name}"`;
  return {
    message: `principal "${name}" is not authorized to ${operation} ${target}`,
    facts: { principal: name, operation, resourceType: resource.kind },
  };
}
