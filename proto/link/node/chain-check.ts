import tls from 'node:tls';

/** Throws for a chain of certificates that TLS could not show: one in DER, say, or one that is cut off. */
export function checkChain(certificate: Buffer): void {
  tls.createSecureContext({ cert: certificate });
}
