/** A node's authentication, authorization and audit log, which all of its listeners share. */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { RouteOwner } from '../../proto/model/access/users.ts';
import { canonicalIpAddress, parseHostPort } from '../../proto/model/network/host-port.ts';
import type { NamedListener } from '../../proto/model/network/listeners.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import { parseBasicCredentials } from '../../proto/security/authorization-header.ts';
import type { AuditLog } from './audit-log.ts';
import {
  type Authenticator,
  type Credentials,
  type Identity,
  type Login,
  onBehalfOfHeader,
  openAuthenticator,
  type Principal,
  permissionsKey,
} from './authenticator.ts';
import { Authorizer } from './authorizer.ts';
import type { LoginAuthenticator } from './login/login-authenticator.ts';
import type { AuthenticationPolicy } from './login/policy.ts';

const maxRememberedLogins = 16_384;
/** A client without credentials on a listener that allows it. As in Kafka, only ACLs give it rights. */
const anonymousClient: Identity = { name: 'ANONYMOUS', roles: [] };

interface ConnectionLogin {
  readonly identity: Identity;
  readonly login: Login | undefined;
  readonly principal: Principal;
}

export class AccessControl {
  readonly authorizer: Authorizer;
  readonly audit: AuditLog;
  /** Verifies passwords and OIDC tokens. Undefined if authentication is off. */
  readonly logins: LoginAuthenticator | undefined;
  readonly #authenticator: Authenticator;
  readonly #anonymousListeners: ReadonlySet<string | undefined>;
  /** The last login on recent connections, oldest first. Clients repeat their credentials with every call. */
  readonly #logins = new Map<string, ConnectionLogin>();
  /** What each principal signed in with. These copies do not retain its call or connection. */
  readonly #credentials = new WeakMap<Principal, Credentials>();
  readonly #watchedConnections = new WeakSet<AbortSignal>();

  /** `image` must return `emptyImage` until the node has caught up with the metadata. */
  constructor(
    authenticator: Authenticator | LoginAuthenticator,
    image: () => MetadataImage,
    audit: AuditLog,
    listeners: readonly NamedListener[] = [],
  ) {
    this.#authenticator = authenticator;
    this.#anonymousListeners = new Set(
      listeners.filter(({ allowsAnonymous }) => allowsAnonymous).map(({ name }) => name),
    );
    this.authorizer = new Authorizer(image, audit);
    this.audit = audit;
    this.logins = 'prepare' in authenticator ? authenticator : undefined;
  }

  /** False if authentication is off, so that ACLs have no effect. */
  get isEnforced(): boolean {
    return this.#authenticator !== openAuthenticator;
  }

  /** Like `authenticate`, but first verifies a password or OIDC token that this node has not seen yet. */
  signIn(
    credentials: Credentials,
    connection: string,
    policy: AuthenticationPolicy,
  ): Principal | Promise<Principal> {
    const authenticate = (): Principal => this.authenticate(credentials, connection);
    return (
      this.logins?.prepare(credentials, hostOf(connection), policy)?.then(authenticate) ??
      authenticate()
    );
  }

  /** Call this after each metadata change, before anything is served from it. */
  onMetadataChanged(): void {
    this.logins?.onMetadataChanged();
    this.authorizer.notifyWatchers();
  }

  /** Identifies the client at the `host:port` of `connection`, or throws UNAUTHENTICATED. */
  authenticate(credentials: Credentials, connection: string, closed?: AbortSignal): Principal {
    const identity = this.#identify(credentials, connection);
    const claimedHost = credentials.headers[onBehalfOfHeader];
    const onBehalfOf = claimedHost === undefined ? undefined : canonicalIpAddress(claimedHost);
    if (closed !== undefined && !this.#watchedConnections.has(closed))
      this.#forgetOnClose(connection, closed);
    const last = this.#logins.get(connection);
    const { headers, certificateSubject, listener, login } = credentials;
    if (
      last?.identity === identity &&
      last.login === login &&
      last.principal.onBehalfOf === onBehalfOf
    )
      return last.principal;
    const host = last?.principal.host ?? hostOf(connection);
    // Identities differ in their optional fields. Listing each one gives principals one V8 hidden class.
    const { name, roles, isSuperUser, source } = identity;
    const principal = { name, roles, isSuperUser, source, host, onBehalfOf };
    const mechanism = mechanismOf(credentials);
    if (mechanism !== undefined && identity.name !== last?.identity.name)
      this.audit.login(principal, mechanism);
    if (this.isEnforced && identity !== anonymousClient)
      this.#credentials.set(principal, {
        headers,
        certificateSubject,
        listener,
        ...(login && { login }),
      });
    this.#logins.set(connection, { identity, login, principal });
    if (this.#logins.size > maxRememberedLogins) {
      const [oldest = ''] = this.#logins.keys();
      this.#logins.delete(oldest);
    }
    return principal;
  }

  /** Whether the credentials with which a principal signed in would still yield it. */
  isSignedIn(principal: Principal): boolean {
    const credentials = this.#credentials.get(principal);
    if (credentials === undefined) return true;
    try {
      return (
        permissionsKey(this.#authenticator.authenticate(credentials)) === permissionsKey(principal)
      );
    } catch {
      return false;
    }
  }

  /**
   * Calls `onEnded` once if the credentials expire, are revoked or get other roles. Returns a function
   * that unsubscribes, or undefined if that cannot happen.
   */
  watchCredentials(credentials: Credentials, onEnded: () => void): (() => void) | undefined {
    return this.#authenticator.watch?.(credentials, onEnded);
  }

  /** Like `watchCredentials`, but also calls `onRevoked` if the client may have lost a right. */
  watch(principal: Principal, credentials: Credentials, onRevoked: () => void): () => void {
    const unwatchCredentials = this.watchCredentials(credentials, onRevoked);
    const unwatchAcls = this.authorizer.watch(principal, 'revoked', onRevoked);
    return () => {
      unwatchCredentials?.();
      unwatchAcls();
    };
  }

  /** Returns what a stored principal would be if it signed in now: nothing, if it was removed. */
  resolve({ name, source, host, onBehalfOf }: RouteOwner): Principal[] {
    return this.#authenticator
      .find(name, source)
      .map((identity) => ({ ...identity, host, onBehalfOf }));
  }

  /** A later connection may have the same `host:port`, and its login must be audited too. */
  #forgetOnClose(connection: string, closed: AbortSignal): void {
    this.#watchedConnections.add(closed);
    listenForAbort(closed, () => this.#logins.delete(connection));
  }

  #identify(credentials: Credentials, connection: string): Identity {
    if (
      this.#anonymousListeners.has(credentials.listener) &&
      mechanismOf(credentials) === undefined
    )
      return anonymousClient;
    try {
      return this.#authenticator.authenticate(credentials);
    } catch (caught) {
      const mechanism = mechanismOf(credentials);
      if (mechanism !== undefined) this.audit.loginFailed(hostOf(connection), mechanism);
      throw caught;
    }
  }
}

/** Undefined for a client that does not try to sign in, such as a health probe. */
function mechanismOf({ headers, certificateSubject, login }: Credentials): string | undefined {
  if (login !== undefined) return login.mechanism;
  if (parseBasicCredentials(headers['authorization']) !== undefined) return 'password';
  if (headers['authorization'] !== undefined) return 'token';
  return certificateSubject === undefined ? undefined : 'certificate';
}

/** The canonical IP address in a connection's `host:port`. */
export function hostOf(connection: string): string {
  const [host = ''] = (parseHostPort(connection)?.host ?? connection).split('%');
  return canonicalIpAddress(host) ?? host;
}
