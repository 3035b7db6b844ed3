/** Builds a node's authorizer from its config and keeps it in sync with the tokens file. */

import type { ResourceType } from '../../proto/model/acls.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { isLoopback } from '../../proto/model/host-port.ts';
import type { NodeConfig } from '../../proto/model/node-settings.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import {
  type Authorizer,
  allowAllAuthorizer,
  type Credentials,
  type Operation,
  type Principal,
  permissionsKey,
  type Resource,
} from './authorizer.ts';
import { reloadable } from './reloadable.ts';
import { hasCertificateEntries, tokenAuthorizer } from './token-authorizer.ts';

interface AuthorizerDependencies {
  readonly logger: Logger;
  readText(path: string): string;
  /** Registers a listener to call whenever the tokens file may have changed. */
  onReload(listener: () => void): void;
}

/** Throws INVALID_CONFIG if the config would expose an unprotected listener by accident. */
export function createAuthorizer(
  config: NodeConfig,
  dependencies: AuthorizerDependencies,
): Authorizer {
  checkListenersAreProtected(config);
  const { tokensFile, requiresClientCertificates } = config;
  if (tokensFile === undefined) return allowAllAuthorizer;

  const { logger } = dependencies;
  const warnIfCertificatesIgnored = (text: string): void => {
    if (requiresClientCertificates || !hasCertificateEntries(text)) return;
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
  const parse = (text: string) => tokenAuthorizer(text, requiresClientCertificates);
  const authorizer = new ReplaceableAuthorizer(parse(tokens.current));
  tokens.onChange((text) => authorizer.replace(parse(text)));
  dependencies.onReload(() => tokens.reload());
  return authorizer;
}

function checkListenersAreProtected(config: NodeConfig): void {
  const isProtected = config.tokensFile !== undefined && config.tlsCert !== undefined;
  if (isProtected || config.insecureListen) return;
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
    `${exposed.join(', ')}: a non-loopback address requires TLS and authentication; set tls-cert, tls-key and tokens-file, or set insecure-listen`,
  );
}

interface Watch {
  readonly credentials: Credentials;
  readonly permissions: string | undefined;
  readonly onChanged: () => void;
}

/**
 * Delegates to an authorizer that can be swapped at runtime. Streams authenticate once and are
 * re-checked only on a swap, so supporting revocation costs nothing per message.
 */
class ReplaceableAuthorizer implements Authorizer {
  readonly #watches = new Set<Watch>();
  #current: Authorizer;

  constructor(initial: Authorizer) {
    this.#current = initial;
  }

  authenticate(credentials: Credentials): Principal {
    return this.#current.authenticate(credentials);
  }

  allows(principal: Principal, operation: Operation, resource: Resource): boolean {
    return this.#current.allows(principal, operation, resource);
  }

  allowsAny(principal: Principal, operation: Operation, type: ResourceType): boolean {
    return this.#current.allowsAny(principal, operation, type);
  }

  watch(credentials: Credentials, onChanged: () => void): () => void {
    const watch = { credentials, permissions: this.#lookUpPermissions(credentials), onChanged };
    this.#watches.add(watch);
    return () => this.#watches.delete(watch);
  }

  /** Switches to `next` and notifies the watchers whose principal or roles changed. */
  replace(next: Authorizer): void {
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
