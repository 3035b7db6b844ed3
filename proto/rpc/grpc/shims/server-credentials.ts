import { ServerCredentials } from '@grpc/grpc-js';
import { HighwaterError } from '../../../model/errors.ts';
import { limits } from '../../../model/limits.ts';
import { type ServerTls, tlsServerOptions } from '../../../runtime/node/tls.ts';

/**
 * TLS credentials that can be replaced without a restart. New connections use the new ones.
 *
 * A client certificate is either required and verified in the handshake, or not requested at all.
 * There is deliberately no optional mode, in which a handler that forgot to check could mistake an
 * unverified certificate for a verified one.
 */
export class ReloadableServerCredentials extends ServerCredentials {
  readonly #isMutual: boolean;

  constructor(tls: ServerTls) {
    const isMutual = tls.clientAuthority !== undefined;
    super(
      {
        requestCert: isMutual,
        rejectUnauthorized: isMutual,
        handshakeTimeout: limits.maxRpcHandshakeMs,
      },
      toSecureContextOptions(tls),
    );
    this.#isMutual = isMutual;
  }

  /** Replaces the certificates. Mutual TLS cannot be turned on or off this way. */
  reload(tls: ServerTls): void {
    if ((tls.clientAuthority !== undefined) !== this.#isMutual) {
      throw new HighwaterError(
        'INVALID_CONFIG',
        'mutual TLS cannot be enabled or disabled without a restart',
      );
    }
    this.updateSecureContextOptions(toSecureContextOptions(tls));
  }

  override _equals(other: ServerCredentials): boolean {
    return this === other;
  }
}

function toSecureContextOptions(tls: ServerTls) {
  return {
    ...tlsServerOptions,
    cert: tls.certificate,
    key: tls.key,
    ...(tls.clientAuthority === undefined ? {} : { ca: tls.clientAuthority }),
  };
}
