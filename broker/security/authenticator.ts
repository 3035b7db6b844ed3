/** Establishes who a client is. Every mechanism yields an `Identity`, which ACLs know by its name. */

import { anonymousName } from '../../proto/model/limits/client-state.ts';
import type { RpcCallContext } from '../../proto/runtime/rpc.ts';
import type { Role } from './core/acl-index.ts';

export interface Identity {
  /** ACLs and quotas refer to it as `User:NAME`. */
  readonly name: string;
  /** Rights from the tokens file, in addition to those from ACLs. */
  readonly roles: readonly Role[];
  /** Bypasses all ACLs. It depends on the credentials, so having the same name is not enough. */
  readonly isSuperUser?: boolean | undefined;
  /** Where the identity is defined. Absent if the cluster knows it only by its ACLs, as with OIDC. */
  readonly source?: 'super-user' | 'users' | 'tokens-file' | undefined;
}

/** An authenticated client. */
export interface Principal extends Identity {
  /** The client's IP address in canonical form. */
  readonly host: string;
  /** The address in `onBehalfOfHeader`. ACLs must allow a request from both addresses. */
  readonly onBehalfOf?: string | undefined;
  /** Set if another broker has already charged the request to its client's quotas. */
  readonly isExemptFromQuotas?: boolean;
}

/**
 * The header in which the web console passes on a browser's IP address. It can only take rights
 * away, so it is accepted from any client.
 */
export const onBehalfOfHeader = 'highwater-on-behalf-of';

/** The request headers and the verified certificate subject that a client presented, and on which listener. */
export interface Credentials
  extends Pick<RpcCallContext, 'headers' | 'certificateSubject' | 'listener'> {
  /** The result of a SASL exchange, which takes precedence. */
  readonly login?: Login;
}

/** A verified password or token. Checking that it still holds is cheap enough for every request. */
export interface Login {
  readonly identity: Identity;
  /** The mechanism's name in the audit log. */
  readonly mechanism: string;
  /** On the scale of `clock.now()`. May be infinite. */
  readonly expiresAtMs: number;
  isRevoked(): boolean;
}

export interface Authenticator {
  /** Throws UNAUTHENTICATED if required credentials are missing or unknown. */
  authenticate(credentials: Credentials): Identity;
  /**
   * Returns the identities of this name that `source` defines now, without any credentials. A tokens
   * file can list several, with different roles.
   */
  find(name: string, source: string): readonly Identity[];
  /**
   * Calls `onChanged` once if the credentials are revoked or their identity changes, so that
   * streams and waiting requests can be ended. Returns a function that stops watching. Absent if identities
   * never change.
   */
  watch?(credentials: Credentials, onChanged: () => void): () => void;
}

/** A key that is equal for identities with the same name and rights. */
export function permissionsKey({ name, roles, isSuperUser = false }: Identity): string {
  return JSON.stringify([name, isSuperUser, ...new Set(roles.map(({ text }) => text).sort())]);
}

const anonymous: Identity = { name: anonymousName, roles: [], isSuperUser: true };

/** Used when authentication is off, where every client may do everything. */
export const openAuthenticator: Authenticator = {
  authenticate: ({ certificateSubject }) =>
    certificateSubject === undefined ? anonymous : { ...anonymous, name: certificateSubject },
  find: () => [anonymous],
};
