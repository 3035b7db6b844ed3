/** TLS settings and certificate helpers shared by all listeners and clients. */
import { constants, X509Certificate } from 'node:crypto';

/** TLS settings of a server, as PEM data. */
export interface ServerTls {
  /** Certificate chain, leaf first. */
  readonly cert: Buffer;
  readonly key: Buffer;
  /** Enables mutual TLS: every client must present a certificate signed by one of these CAs. */
  readonly clientCa?: Buffer;
}

/** TLS settings that can change at run time, shared by all servers of a node. */
export interface ReloadableTls {
  readonly current: ServerTls;
  /** Calls `listener` with the new settings after each reload. */
  onReload(listener: (tls: ServerTls) => void): void;
}

/** The part of a peer certificate that is used here. Empty if the peer presented none. */
export interface PresentedCertificate {
  readonly subject?: object;
}

/**
 * Options for every TLS server. They must be passed again when the secure context is reloaded.
 *
 * - Renegotiation is off. A TLS 1.2 client could switch certificates, and Node would verify only
 *   the first but report the second.
 * - Session tickets are off, which disables resumption because Node has no session cache. A resumed
 *   session reuses an old verification result, even if the certificate has since expired.
 */
export const tlsServerOptions = {
  minVersion: 'TLSv1.2',
  secureOptions: constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_NO_TICKET,
} as const;

export function secureContextOptions({ cert, key, clientCa }: ServerTls) {
  return { ...tlsServerOptions, cert, key, ca: clientCa };
}

/**
 * Formats the subject of a verified certificate, e.g. `CN=alice,O=example`. Commas in values are
 * escaped; otherwise, control of one attribute would be enough to impersonate any subject.
 */
export function formatSubject(cert: PresentedCertificate | undefined): string | undefined {
  const subject = cert?.subject;
  if (subject === undefined) return undefined;
  return Object.entries(subject)
    .flatMap(([key, value]) => [value].flat().map((item) => `${key}=${escapeValue(String(item))}`))
    .join(',');
}

function escapeValue(value: string): string {
  return value.replaceAll(/[\\,]/g, '\\$&');
}

/**
 * Explains why a client certificate was rejected, which Node reports only as "socket hang up".
 * Returns undefined if the handshake failed for another reason.
 */
export function describeCertificateError(socket: {
  readonly authorizationError?: unknown;
}): string | undefined {
  const code = socket.authorizationError;
  return typeof code === 'string' ? `the peer's certificate was rejected: ${code}` : undefined;
}

export interface RemoteEnd {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/**
 * Returns `address:port`. When a handshake failure is reported, the TLS socket is already closed
 * and has lost its address. The underlying TCP socket (`_parent`) still has it cached, because
 * `limitConnections` read it on accept.
 */
export function formatRemoteAddress(
  socket: RemoteEnd & { readonly _parent?: RemoteEnd | null },
): string {
  const { remoteAddress, remotePort } =
    socket.remoteAddress === undefined ? (socket._parent ?? socket) : socket;
  return `${remoteAddress ?? 'unknown'}:${remotePort ?? 0}`;
}

/**
 * Throws unless `ca` contains a PEM certificate. Node's TLS silently accepts other input
 * (empty, a file path, DER) and then trusts no peer.
 */
export function validateCaCertificate(ca: string | Buffer): void {
  if (Array.isArray(ca))
    throw new Error('the CA certificate is an array; join its PEM texts into one string');
  if (!ca.includes('-----BEGIN '))
    throw new Error(
      'the CA certificate is not in PEM format: it has no -----BEGIN CERTIFICATE----- line',
    );
  void new X509Certificate(ca);
}
