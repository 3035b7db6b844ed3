/** Builds a node's access control from its settings: the tokens file, passwords and OIDC. */

import { HighwaterError } from '../../proto/model/errors.ts';
import { isLoopback } from '../../proto/model/network/host-port.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type Logger, silentLogger } from '../../proto/runtime/logger.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { AccessControl } from './access-control.ts';
import { AuditLog } from './audit-log.ts';
import {
  type Authenticator,
  type Credentials,
  type Identity,
  openAuthenticator,
  permissionsKey,
} from './authenticator.ts';
import { usesClientCertificates } from './certificate-check.ts';
import { LoginAuthenticator } from './login/login-authenticator.ts';
import type { PasswordsOptions } from './login/passwords.ts';
import { reloadable } from './reloadable.ts';
import { hasCertificateEntries, tokenAuthenticator } from './token-authenticator.ts';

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
  // This runs after the tokens file's own listener, and a SASL login may have a token from that file.
  dependencies.onReload(() => {
    logins.notifyRevoked();
    logins.refreshKeys();
  });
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
