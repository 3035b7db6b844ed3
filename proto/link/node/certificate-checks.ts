/** Certificate checks that give the same verdict as a real TLS connection. */
import type { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { checkServerIdentity, createSecureContext } from 'node:tls';

/** Uses Node's TLS host name check, whose result can differ from OpenSSL's `checkHost`. */
export function isCertifiedFor(certificate: X509Certificate, host: string): boolean {
  return checkServerIdentity(host, certificate.toLegacyObject()) === undefined;
}

/** Throws if TLS cannot use the certificate chain, for example because it is DER or truncated. */
export function checkChain(certificate: Buffer): void {
  createSecureContext({ cert: certificate });
}

/**
 * Whether a certificate has one of the names in `tls-peer-names`, or that list is empty. A `*` in the
 * list stands for one label. A wildcard in the certificate is not expanded: whoever has one for the
 * whole domain is not thereby a node.
 */
export function hasPeerName(certificate: X509Certificate, allowed: readonly string[]): boolean {
  // Node escapes any comma inside a name.
  const names = (certificate.subjectAltName ?? '').toLowerCase().split(', ');
  const patterns = names.map((name) => name.replace(/^dns:[\w-]+\./, 'dns:*.'));
  return (
    allowed.length === 0 ||
    allowed.some((name) =>
      isIP(name) === 0
        ? [...names, ...patterns].includes(`dns:${name.toLowerCase()}`)
        : certificate.checkIP(name) !== undefined,
    )
  );
}
