/**
 * A minimal HTTP(S) server with routing and connection limits. A failing handler is
 * logged and produces a 500 response; it never crashes the node.
 */

import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { limitConnections, slotOf } from '../../../proto/runtime/node/connection-limits.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import {
  formatSubject,
  type PresentedCertificate,
  type ReloadableTls,
  secureContextOptions,
} from '../../../proto/runtime/node/tls.ts';
import { defaultHttpLimits } from './http-limits.ts';
import { sendText } from './responses.ts';

export type HttpHandler = (
  request: IncomingMessage,
  response: ServerResponse,
) => void | Promise<void>;

export interface HttpServer {
  /** Sets the handler of a path. A path other than `/` that ends in a slash matches as a prefix. */
  route(path: string, handler: HttpHandler): void;
  /** Resolves to the bound port. */
  listen(host: string, port: number): Promise<number>;
  /** Stops listening and destroys open connections, so it cannot hang. */
  close(): Promise<void>;
}

const serverOptions: ServerOptions = {
  headersTimeout: 5_000,
  requestTimeout: 10_000,
  connectionsCheckingInterval: 2_500,
  maxHeaderSize: 16_384,
};

/** Routes with this prefix accept only POST. All others accept only GET and HEAD. */
export const actionsPath = '/api/actions/';

/** A connection that queues more requests than this is closed. */
const maxPipelinedRequests = 32;

/** Creates a server with no routes. With `tls`, it accepts only HTTPS. */
export function createHttpServer(
  logger: Logger,
  httpLimits = defaultHttpLimits,
  tls?: ReloadableTls,
): HttpServer {
  const routes = new Map<string, HttpHandler>();
  const listener = serializePerConnection((request, response) => {
    dispatch(routes, logger, request, response).catch((error: unknown) => {
      logger.error('http-failed', 'An HTTP request failed.', { error });
      response.destroy();
    });
  });
  const server =
    tls === undefined ? createServer(serverOptions, listener) : createHttpsServer(tls, listener);
  server.timeout = httpLimits.idleTimeoutMs;
  const connections = limitConnections(server, {
    ...httpLimits,
    name: 'http',
    logger,
    clock: nodeClock,
  });
  return {
    route: (path, handler) => void routes.set(path, handler),
    listen: (host, port) =>
      new Promise((resolve, reject) => {
        server.once('error', ({ message }) => {
          const address = formatHostPort({ host, port });
          reject(new HighwaterError('INVALID_CONFIG', `cannot listen on ${address}: ${message}`));
        });
        server.listen(port, host, () => {
          server.removeAllListeners('error');
          server.on('error', (error) => connections.onAcceptFailed(error));
          const address = server.address();
          resolve(typeof address === 'object' && address !== null ? address.port : port);
        });
      }),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        // This includes connections in a TLS handshake, which the HTTP layer does not track yet.
        connections.closeAll();
      }),
  };
}

/**
 * Runs `listener` for one request per connection at a time. Node emits pipelined requests
 * immediately, thousands per packet, and applies backpressure only once responses pile up. Handling
 * them all at once would defeat the connection limit (rule bounded-queues).
 */
export function serializePerConnection(listener: RequestListener): RequestListener {
  const queued = new WeakMap<IncomingMessage['socket'], number>();
  return (request, response) => {
    // A response is assigned the socket once all earlier responses have been sent.
    if (response.socket !== null) return listener(request, response);
    const { socket } = request;
    const count = (queued.get(socket) ?? 0) + 1;
    if (count > maxPipelinedRequests) return void socket.destroy();
    queued.set(socket, count);
    response.once('socket', () => {
      queued.set(socket, (queued.get(socket) ?? 1) - 1);
      // Node is still assigning the socket. A response that ended here would be finished twice.
      queueMicrotask(() => listener(request, response));
    });
  };
}

/** The request's path without its query string. */
export function requestPath(request: IncomingMessage): string {
  return (request.url ?? '/').split('?', 1)[0] ?? '/';
}

export function requestUrl({ url = '/' }: IncomingMessage): URL {
  const base = 'http://localhost';
  if (URL.canParse(url, base)) return new URL(url, base);
  throw new HighwaterError('INVALID_REQUEST', `malformed URL ${JSON.stringify(url.slice(0, 100))}`);
}

/** The members of a TLS socket used here. A plaintext socket has neither. */
interface SecuredSocket {
  readonly authorized?: boolean;
  getPeerCertificate?(): PresentedCertificate;
}

/**
 * The subject of the client's certificate, if the client CA signed it. The server also accepts
 * unverified certificates, so never read the subject from the socket directly.
 */
export function verifiedSubject({ socket }: IncomingMessage): string | undefined {
  const secured = socket as SecuredSocket;
  return secured.authorized === true ? formatSubject(secured.getPeerCertificate?.()) : undefined;
}

function createHttpsServer(tls: ReloadableTls, listener: RequestListener): Server {
  const server = createTlsServer(
    {
      ...serverOptions,
      ...secureContextOptions(tls.current),
      requestCert: tls.current.clientCa !== undefined,
      // Health probes have no certificate.
      rejectUnauthorized: false,
      handshakeTimeout: limits.maxRpcHandshakeMs,
    },
    listener,
  );
  tls.onReload((reloaded) => server.setSecureContext(secureContextOptions(reloaded)));
  return server;
}

async function dispatch(
  routes: ReadonlyMap<string, HttpHandler>,
  logger: Logger,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  // A probe that reuses its connection must not meet the deadline in the middle of a request.
  if (slotOf(request.socket)?.isOverdue) response.setHeader('connection', 'close');
  const path = requestPath(request);
  const handler = findHandler(routes, path);
  const methods = path.startsWith(actionsPath) ? ['POST'] : ['GET', 'HEAD'];
  if (!methods.includes(request.method ?? ''))
    return sendText(response, 405, `method not allowed: use ${methods.join(' or ')}\n`);
  if (handler === undefined) return sendText(response, 404, 'not found\n');
  try {
    await handler(request, response);
  } catch (error) {
    logger.error('http-failed', 'An HTTP request failed.', { path, error });
    if (!response.headersSent) sendText(response, 500, "internal error; see the node's log\n");
  }
}

function findHandler(
  routes: ReadonlyMap<string, HttpHandler>,
  path: string,
): HttpHandler | undefined {
  const exact = routes.get(path);
  if (exact !== undefined) return exact;
  // Scan the few routes instead of looking up each prefix of the path, which would take quadratic
  // time for a path with thousands of slashes.
  let longest = '';
  for (const route of routes.keys()) {
    const isPrefix = route !== '/' && route.endsWith('/') && path.startsWith(route);
    if (isPrefix && route.length > longest.length) longest = route;
  }
  return routes.get(longest);
}
