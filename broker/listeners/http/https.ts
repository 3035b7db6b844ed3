/**
 * TLS for the HTTP side. Probes have no certificate, so one is asked for but not required: nothing but
 * `certificateSubjectOf` may tell who has shown one, since it alone looks at whether that was verified.
 */
import type { IncomingMessage, RequestListener, ServerOptions } from 'node:http';
import { createServer, type Server } from 'node:https';
import { limits } from '../../../proto/model/limits.ts';
import type { ReloadableTls, ServerTls } from '../../../proto/rpc/grpc/server-credentials.ts';
import {
  formatSubject,
  type PresentedCertificate,
  tlsServerOptions,
} from '../../../proto/runtime/node/tls.ts';

/** What is used of a socket with TLS; a plain one has neither. */
interface SecuredSocket {
  readonly authorized?: boolean;
  getPeerCertificate?(): PresentedCertificate;
}

/** Connections made after a renewal use what was renewed. */
export function createHttpsServer(
  tls: ReloadableTls,
  options: ServerOptions,
  listener: RequestListener,
): Server {
  const server = createServer(
    {
      ...options,
      ...contextOf(tls.current),
      requestCert: tls.current.clientAuthority !== undefined,
      rejectUnauthorized: false,
      handshakeTimeout: limits.maxRpcHandshakeMs,
    },
    listener,
  );
  tls.onReload((renewed) => server.setSecureContext(contextOf(renewed)));
  return server;
}

/** Undefined unless the authority of the clients has signed what the caller showed. */
export function certificateSubjectOf({ socket }: IncomingMessage): string | undefined {
  const secured = socket as SecuredSocket;
  return secured.authorized === true ? formatSubject(secured.getPeerCertificate?.()) : undefined;
}

function contextOf({ certificate, key, clientAuthority }: ServerTls) {
  return { ...tlsServerOptions, cert: certificate, key, ca: clientAuthority };
}
