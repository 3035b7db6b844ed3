/** What every listener with TLS holds to, and how it names who has shown a certificate. */
import { constants } from 'node:crypto';

/** What is used of the certificate of a peer; it is empty where none was shown. */
export interface PresentedCertificate {
  readonly subject?: object;
}

/**
 * TLS 1.2 can be negotiated again, with another certificate: Node gives its verdict on the first one alone, and then
 * tells of the second. A session that is resumed shows no certificate at all, and has the verdict of hours ago, when
 * that had not expired yet; Node keeps no sessions, so without tickets there is none. A renewed context has to be
 * told these again.
 */
export const tlsServerOptions = {
  minVersion: 'TLSv1.2',
  secureOptions: constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_NO_TICKET,
} as const;

/**
 * `CN=alice,O=example`: the subject of a certificate that was verified in the handshake. A comma within a value is
 * escaped, or whoever may choose one part of a subject could pass for any other.
 */
export function formatSubject(certificate: PresentedCertificate | undefined): string | undefined {
  const subject = certificate?.subject;
  if (subject === undefined) return undefined;
  return Object.entries(subject)
    .flatMap(([key, value]) => [value].flat().map((one) => `${key}=${escaped(String(one))}`))
    .join(',');
}

function escaped(value: string): string {
  return value.replaceAll(/[\\,]/g, '\\$&');
}

/**
 * Why the certificate of who connected was refused; undefined if a handshake failed for something else. The
 * error that Node tells of then is only that the socket hung up.
 */
export function describeCertificateError(socket: {
  readonly authorizationError?: unknown;
}): string | undefined {
  const code = socket.authorizationError;
  return typeof code === 'string' ? `its certificate was refused: ${code}` : undefined;
}

/** What is used of a socket to name its other end. */
export interface RemoteEnd {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/**
 * `address:port`. A handshake that failed is told when its socket is closed, and no longer knows. The one that was
 * accepted remembers, since `shareConnections` has asked it; Node shows it only as `_parent`.
 */
export function formatRemoteAddress(
  socket: RemoteEnd & { readonly _parent?: RemoteEnd | null },
): string {
  const { remoteAddress, remotePort } =
    socket.remoteAddress === undefined ? (socket._parent ?? socket) : socket;
  return `${remoteAddress ?? 'unknown'}:${remotePort ?? 0}`;
}
