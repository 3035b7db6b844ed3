/**
 * The HTTP side of a node: routes to handlers, nothing more. Read-only, bounded, and never the reason
 * for a crash: a handler that throws is answered with 500 and logged.
 */
import {
  createServer,
  type IncomingMessage,
  type RequestListener,
  type ServerResponse,
} from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort } from '../../../proto/model/host-port.ts';
import type { ReloadableTls } from '../../../proto/rpc/grpc/server-credentials.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { limitConnections } from '../../../proto/runtime/node/connection-limits.ts';
import { createHttpsServer } from './https.ts';
import { requestTurns } from './request-turns.ts';

export type HttpHandler = (
  request: IncomingMessage,
  response: ServerResponse,
) => void | Promise<void>;

export interface HttpServer {
  /** One path; with a slash at its end, also what is below it and has no route of its own. */
  route(path: string, handler: HttpHandler): void;
  /** Resolves to the bound port. */
  listen(host: string, port: number): Promise<number>;
  /** Ends open connections too. Always returns. */
  close(): Promise<void>;
}

export interface HttpBounds {
  readonly maxConnections: number;
  /** Of one remote address. */
  readonly maxConnectionsPerAddress: number;
  /** Who reads nothing of an answer for so long is let go, at the second look. */
  readonly silentMsMax: number;
}

/** Health checks need a place as well: whoever watches a node that does not answer takes it for dead. */
export const defaultHttpBounds: HttpBounds = {
  maxConnections: 512,
  maxConnectionsPerAddress: 128,
  silentMsMax: 30_000,
};
const patience = {
  headersTimeout: 5_000,
  requestTimeout: 10_000,
  /** How often both are looked at. */
  connectionsCheckingInterval: 2_500,
};

/** A server without routes; with `tls` it speaks HTTPS alone. */
export function createHttpServer(
  logger: Logger,
  bounds = defaultHttpBounds,
  tls?: ReloadableTls,
): HttpServer {
  const routes = new Map<string, HttpHandler>();
  const inTurn = requestTurns();
  const take: RequestListener = (request, response) => {
    inTurn(request, response, () => {
      answer(routes, logger, request, response).catch((error: unknown) => {
        logger.error('http-failed', 'A request of the HTTP side failed.', { error });
        response.destroy();
      });
    });
  };
  const options = { ...patience, maxHeaderSize: 16_384 };
  const server =
    tls === undefined ? createServer(options, take) : createHttpsServer(tls, options, take);
  server.timeout = bounds.silentMsMax;
  const open = limitConnections(server, { ...bounds, name: 'http', logger });
  return {
    route: (path, handler) => void routes.set(path, handler),
    listen: (host, port) =>
      new Promise((resolve, reject) => {
        server.once('error', ({ message }) => {
          const at = formatHostPort({ host, port });
          reject(new HighwaterError('INVALID_CONFIG', `cannot listen on ${at}: ${message}`));
        });
        server.listen(port, host, () => {
          server.removeAllListeners('error');
          const address = server.address();
          resolve(typeof address === 'object' && address !== null ? address.port : port);
        });
      }),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        // Also those in a handshake, of which HTTP does not know yet.
        for (const connection of open) connection.destroy();
      }),
  };
}

async function answer(
  routes: ReadonlyMap<string, HttpHandler>,
  logger: Logger,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const path = (request.url ?? '/').split('?', 1)[0] ?? '/';
  const handler = handlerOf(routes, path);
  if (request.method !== 'GET' && request.method !== 'HEAD')
    return end(response, 405, 'only GET is answered here\n');
  if (handler === undefined) return end(response, 404, 'nothing here\n');
  try {
    await handler(request, response);
  } catch (error) {
    logger.error('http-failed', 'A request of the HTTP side failed.', { path, error });
    if (!response.headersSent) end(response, 500, 'failed; the log says more\n');
  }
}

function handlerOf(
  routes: ReadonlyMap<string, HttpHandler>,
  path: string,
): HttpHandler | undefined {
  const exact = routes.get(path);
  if (exact !== undefined) return exact;
  // Over the routes, which are few: a path may have thousands of slashes, and each look-up reads all of it.
  let nearest = '';
  for (const route of routes.keys()) {
    const isAbove = route !== '/' && route.endsWith('/') && path.startsWith(route);
    if (isAbove && route.length > nearest.length) nearest = route;
  }
  return routes.get(nearest);
}

/** Answers with a short text. */
export function end(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(text);
}
