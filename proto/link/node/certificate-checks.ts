/** Certificate checks that give the same verdict as a real TLS connection. */
import type { X509Certificate } from 'node:crypto';
import { checkServerIdentity, createSecureContext } from 'node:tls';

/** Uses Node's TLS host name check, whose result can differ from OpenSSL's `checkHost`. */
export function isCertifiedFor(certificate: X509Certificate, host: string): boolean {
  return checkServerIdentity(host, certificate.toLegacyObject()) === undefined;
}

/** Throws if TLS cannot use the certificate chain, for example because it is DER or truncated. */
export function checkChain(certificate: Buffer): void {
  createSecureContext({ cert: certificate });
}
