/**
 * Who may do what: one question asked by every RPC and by the HTTP side. A stranger is not told whether
 * there is a topic (row F24); from whoever has a role no name is hidden.
 */
import type { RpcCallContext } from '../../proto/runtime/rpc.ts';

/** What is done. `read` is metadata and offsets; `consume` also joins groups and commits. */
export type Operation = 'admin' | 'produce' | 'consume' | 'read';

/** What it is done to. */
export type Resource =
  | { readonly kind: 'cluster' }
  | { readonly kind: 'topic'; readonly name: string }
  | { readonly kind: 'group'; readonly name: string };

export interface Role {
  /** As it stands in the tokens file. */
  readonly text: string;
  readonly operations: readonly Operation[];
  /** The only topics or groups that it holds for. */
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

/** What a caller shows of itself. */
export type Credentials = Pick<RpcCallContext, 'headers' | 'certificateSubject'>;

export interface Authorizer {
  /** Who calls; throws UNAUTHENTICATED if that is not known and has to be. */
  authenticate(context: Credentials): Principal;
  /** Throws PERMISSION_DENIED unless the principal may do this. */
  authorize(principal: Principal, operation: Operation, resource: Resource): void;
  /**
   * For what stays open: calls back once, when the caller is no longer who it is now, or has other roles. Returns
   * what ends the watch. Absent where rights never change.
   */
  watch?(caller: Credentials, onChanged: () => void): () => void;
}

/** Equal for principals that are the same in name and roles. */
export function permissionsKey({ name, roles }: Principal): string {
  return [name, ...new Set(roles.map(({ text }) => text).sort())].join(' ');
}

/** No credentials are asked for: a node that listens on loopback only, or was told so. */
export const allowAllAuthorizer: Authorizer = {
  authenticate: ({ certificateSubject }) => ({
    name: certificateSubject ?? 'anonymous',
    roles: [],
  }),
  authorize() {},
};
