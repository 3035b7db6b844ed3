/** A client is not told why its certificate is refused, so the log says it: rarely, as strangers can cause it. */
import type { Clock } from '../../runtime/clock.ts';
import type { Logger } from '../../runtime/logger.ts';
import {
  describeCertificateError,
  formatRemoteAddress,
  type RemoteEnd,
} from '../../runtime/node/tls.ts';

/** What is used of a server. One without TLS never tells of this. */
export interface Handshakes {
  on(
    event: 'tlsClientError',
    listener: (error: Error, socket: RemoteEnd & { readonly authorizationError?: unknown }) => void,
  ): unknown;
}

const repeatMs = 10_000;

/** Each reason has its own pace; TLS knows a few dozen. */
export function logRefusedCertificates(server: Handshakes, clock: Clock, logger: Logger): void {
  const toldMs = new Map<string, number>();
  server.on('tlsClientError', (_error, socket) => {
    const detail = describeCertificateError(socket);
    if (detail === undefined) return;
    if (clock.now() - (toldMs.get(detail) ?? Number.NEGATIVE_INFINITY) < repeatMs) return;
    toldMs.set(detail, clock.now());
    logger.warn('rpc-certificate-refused', 'The connection of a client was closed.', {
      detail,
      remote: formatRemoteAddress(socket),
    });
  });
}
