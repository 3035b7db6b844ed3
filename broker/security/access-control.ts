/** A node's authentication, authorization and audit log, which all of its listeners share. */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { canonicalIpAddress, isLoopback, parseHostPort } from '../../proto/model/host-port.ts';
import type { NamedListener } from '../../proto/model/listeners.ts';
import type { NodeConfig } from '../../proto/model/node-settings.ts';
import type { RouteOwner } from '../../proto/model/users.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type Logger, silentLogger } from '../../proto/runtime/logger.ts';
import { parseBasicCredentials } from '../../proto/security/authorization-header.ts';
import { AuditLog } from './audit-log.ts';
import {
  type Authenticator,
  type Credentials,
  type Identity,
  onBehalfOfHeader,
  openAuthenticator,
  type Principal,
  permissionsKey,
} from './authenticator.ts';
import { Authorizer } from './authorizer.ts';
import { usesClientCertificates } from './certificate-check.ts';
import { LoginAuthenticator } from './login/login-authenticator.ts';
import type { PasswordsOptions } from './login/passwords.ts';
import type { AuthenticationPolicy } from './login/policy.ts';
import { reloadable } from './reloadable.ts';
import { hasCertificateEntries, tokenAuthenticator } from './token-authenticator.ts';

const maxRememberedLogins = 16_384;
/** A client without credentials on a listener that allows it. As in Kafka, only ACLs give it rights. */
const anonymousClient: Identity = { name: 'ANONYMOUS', roles: [] };

interface ConnectionLogin {
  readonly identity: Identity;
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
  readonly #watchedConnections = new WeakSet<AbortSignal>();

  /** `image` must return `emptyImage` until the node has caught up with the metadata. */
  constructor(
    authenticator: Authenticator,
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
    this.logins = authenticator instanceof LoginAuthenticator ? authenticator : undefined;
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
    if (last?.identity === identity && last.principal.onBehalfOf === onBehalfOf)
      return last.principal;
    const principal = { ...identity, host: last?.principal.host ?? hostOf(connection), onBehalfOf };
    const mechanism = mechanismOf(credentials);
    if (mechanism !== undefined && identity.name !== last?.identity.name)
      this.audit.login(principal, mechanism);
    this.#logins.set(connection, { identity, principal });
    if (this.#logins.size > maxRememberedLogins) {
      const [oldest = ''] = this.#logins.keys();
      this.#logins.delete(oldest);
    }
    return principal;
  }

  /** Calls `onRevoked` if the client's credentials change or it may have lost a right. Returns a function that unsubscribes. */
  watch(principal: Principal, credentials: Credentials, onRevoked: () => void): () => void {
    const unwatchCredentials = this.#authenticator.watch?.(credentials, onRevoked);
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

/** Throws INVALID_CONFIG like `createAuthenticator`. */
export function createAccessControl(
  config: NodeConfig,
  dependencies: AuthenticatorDependencies & {
    readonly clock: Clock;
    readonly auditLogger?: Logger;
    readonly authenticator?: Authenticator | undefined;
  },
  cluster: Pick<PasswordsOptions, 'image' | 'clusterId'>,
): AccessControl {
  const { clock, logger, auditLogger = logger } = dependencies;
  const knowsClients = config.requiresAuthentication || usesClientCertificates(config);
  const audit = new AuditLog(knowsClients ? auditLogger : silentLogger, clock);
  const tokensFile = dependencies.authenticator ?? createAuthenticator(config, dependencies);
  if (!config.requiresAuthentication) return new AccessControl(tokensFile, cluster.image, audit);
  const { superUser, oidc } = config;
  const logins = new LoginAuthenticator({
    ...cluster,
    tokensFile,
    superUser,
    oidc,
    audit,
    clock,
    logger,
  });
  logins.refreshKeys();
  dependencies.onReload(() => logins.refreshKeys());
  return new AccessControl(logins, cluster.image, audit, config.listeners);
}

interface AuthenticatorDependencies {
  readonly logger: Logger;
  readText(path: string): string;
  /** Registers a listener to call every minute and on SIGHUP. */
  onReload(listener: () => void): void;
}

/** Throws INVALID_CONFIG if the config would expose an unprotected listener by accident. */
export function createAuthenticator(
  config: NodeConfig,
  dependencies: AuthenticatorDependencies,
): Authenticator {
  checkListenersAreProtected(config);
  const { tokensFile } = config;
  const acceptsCertificates = usesClientCertificates(config);
  if (!config.requiresAuthentication) return openAuthenticator;
  const { logger } = dependencies;
  if (config.tlsCa === undefined && !isLoopback(config.peerListen.host))
    logger.warn(
      'peer-port-unprotected',
      'Clients must sign in, but anyone who can reach peer-listen has full control of the cluster. Set tls-cert, tls-key and tls-ca, or restrict the port with a firewall.',
    );
  if (tokensFile === undefined) return tokenAuthenticator('', false);

  const warnIfCertificatesIgnored = (text: string): void => {
    if (acceptsCertificates || !hasCertificateEntries(text)) return;
    logger.warn(
      'certificate-entries-ignored',
      'The "cert:" entries in the tokens file have no effect. Set tls-ca and tls-client-auth=required to request client certificates.',
    );
  };
  const tokens = reloadable({
    read: () => dependencies.readText(tokensFile),
    equals: (a, b) => a === b,
    onReloaded(text) {
      warnIfCertificatesIgnored(text);
      logger.info('tokens-reloaded', 'Reloaded the tokens file; it also applies to open streams.');
    },
    onError(message) {
      logger.warn(
        'tokens-reload-failed',
        'Could not reload the tokens file. The previous tokens remain valid, including any that were removed from the file.',
        { message },
      );
    },
  });
  warnIfCertificatesIgnored(tokens.current);
  const parse = (text: string) => tokenAuthenticator(text, acceptsCertificates);
  const authenticator = new ReplaceableAuthenticator(parse(tokens.current));
  tokens.onChange((text) => authenticator.replace(parse(text)));
  dependencies.onReload(() => tokens.reload());
  return authenticator;
}

function checkListenersAreProtected(config: NodeConfig): void {
  if (config.insecureListen) return;
  for (const { name, listen, transport, allowsAnonymous } of config.listeners) {
    const isProtected =
      config.requiresAuthentication && transport !== 'plaintext' && !allowsAnonymous;
    if (isProtected || isLoopback(listen.host)) continue;
    throw new HighwaterError(
      'INVALID_CONFIG',
      `listener "${name}": a non-loopback address requires TLS and authentication; set ${name}=tls in listener-security and tokens-file (or super-user), or set insecure-listen`,
    );
  }
  if (config.requiresAuthentication && config.tlsCert !== undefined) return;
  const listeners = {
    listen: config.listen,
    'peer-listen': config.peerListen,
    'http-listen': config.httpListen,
  };
  const exposed = Object.entries(listeners)
    .filter(([, { host }]) => !isLoopback(host))
    .map(([name]) => name);
  if (exposed.length === 0) return;
  throw new HighwaterError(
    'INVALID_CONFIG',
    `${exposed.join(', ')}: a non-loopback address requires TLS and authentication; set tls-cert, tls-key and tokens-file (or super-user), or set insecure-listen`,
  );
}

interface Watch {
  readonly credentials: Credentials;
  readonly permissions: string | undefined;
  readonly onChanged: () => void;
}

/**
 * Delegates to an authenticator that can be swapped at runtime. Streams authenticate once and are
 * re-checked only on a swap, so supporting revocation costs nothing per message.
 */
class ReplaceableAuthenticator implements Authenticator {
  readonly #watches = new Set<Watch>();
  #current: Authenticator;

  constructor(initial: Authenticator) {
    this.#current = initial;
  }

  authenticate(credentials: Credentials): Identity {
    return this.#current.authenticate(credentials);
  }

  find(name: string, source: string): readonly Identity[] {
    return this.#current.find(name, source);
  }

  watch(credentials: Credentials, onChanged: () => void): () => void {
    const watch = { credentials, permissions: this.#lookUpPermissions(credentials), onChanged };
    this.#watches.add(watch);
    return () => this.#watches.delete(watch);
  }

  /** Switches to `next` and notifies the watchers whose principal or roles changed. */
  replace(next: Authenticator): void {
    this.#current = next;
    for (const watch of this.#watches) {
      if (this.#lookUpPermissions(watch.credentials) === watch.permissions) continue;
      this.#watches.delete(watch);
      watch.onChanged();
    }
  }

  /** Undefined if the credentials do not authenticate. */
  #lookUpPermissions(credentials: Credentials): string | undefined {
    try {
      return permissionsKey(this.authenticate(credentials));
    } catch {
      return undefined;
    }
  }
}
