import { X509Certificate } from 'node:crypto';

/**
 * Throws unless it has a certificate in PEM. TLS itself takes anything else (nothing, a path, DER) for an authority
 * that has signed nobody.
 */
export function validateCaCertificate(authority: string | Buffer): void {
  if (!authority.includes('-----BEGIN '))
    throw new Error('the authority is not in PEM: it has no line -----BEGIN CERTIFICATE-----');
  void new X509Certificate(authority);
}
