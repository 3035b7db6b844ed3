/**
 * The authentication and authorization interface used by every listener. Unauthenticated clients
 * cannot learn whether a topic exists (row F24). A principal with any role can see all names.
 */
import type { RpcCallContext } from '../../proto/runtime/rpc.ts';

/** `read` covers metadata and offsets. `consume` covers fetching, joining groups and committing. */
export type Operation = 'admin' | 'produce' | 'consume' | 'read';

export type Resource =
  | { readonly kind: 'cluster' }
  | { readonly kind: 'topic'; readonly name: string }
  | { readonly kind: 'group'; readonly name: string };

export interface Role {
  /** The role as written in the tokens file. */
  readonly text: string;
  readonly operations: readonly Operation[];
  /** Restricts the role to matching topics or groups. */
  readonly scope?: {
    readonly kind: 'topic' | 'group';
    readonly name: string;
    readonly isPrefix: boolean;
  };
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
  /** Throws PERMISSION_DENIED unless the principal may perform the operation. */
  authorize(principal: Principal, operation: Operation, resource: Resource): void;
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
  authorize() {},
};
