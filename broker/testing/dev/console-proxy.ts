/**
 * The web console of `highwater dev`: one loopback address that keeps working while nodes are
 * killed and restarted. It proxies API requests to a live node, or to the one that the user
 * selected, and executes the console's fault-injection buttons.
 *
 * To prevent cross-site request forgery, an action must be a same-origin POST with a custom header.
 * Another site would need a CORS preflight to send that header, and none is ever granted.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { ControlsResponse, NodeAction } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { requireLoopbackHost } from '../../listeners/http/access.ts';
import { serializePerConnection } from '../../listeners/http/http-server.ts';
import { sendJson, sendJsonError } from '../../listeners/http/responses.ts';
import { sendConsoleFile } from '../../listeners/http/static-files.ts';
import type { ClusterControl } from './cluster-control.ts';
import { NodeRelay } from './node-relay.ts';

export interface ConsoleProxy {
  /** `http://127.0.0.1:port` */
  readonly address: string;
  close(): Promise<void>;
}

const actions: readonly NodeAction[] = [
  'kill',
  'pause',
  'resume',
  'isolate',
  'slow',
  'heal',
  'restart',
];
const proxiedPaths: readonly string[] = ['/api/live', '/api/records', '/api/groups'];

/** Listens on loopback. Port 0 picks a free port. */
export async function startConsoleProxy(
  control: ClusterControl,
  port: number,
): Promise<ConsoleProxy> {
  const relay = new NodeRelay(control);
  // A pipelined response gets no close event while it is queued, and would leak its upstream stream.
  const listener = serializePerConnection((request, response) => {
    handleRequest(control, relay, request, response).catch((error: unknown) =>
      sendJsonError(response, error),
    );
  });
  const server = createServer({ requestTimeout: 10_000 }, listener);
  const bound = await new Promise<number>((resolve, reject) => {
    server.once('error', reject);
    server.listen(port, '127.0.0.1', () => {
      const address = server.address();
      resolve(typeof address === 'object' && address !== null ? address.port : port);
    });
  });
  return {
    address: `http://127.0.0.1:${bound}`,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

async function handleRequest(
  control: ClusterControl,
  relay: NodeRelay,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const { headers, method } = request;
  requireLoopbackHost(headers.host);
  const { pathname, search, searchParams } = new URL(request.url ?? '/', 'http://own');
  if (method === 'POST') {
    checkOrigin(request);
    const { id, action } = parseAction(pathname);
    if (action === 'kill' || action === 'pause') relay.leave(id);
    await control.act(id, action);
    return sendJson(response, 200, {});
  }
  if (pathname === '/api/controls')
    return sendJson(response, 200, { nodes: control.nodes() } satisfies ControlsResponse);
  if (proxiedPaths.includes(pathname)) {
    const via = searchParams.get('via');
    const upstream = {
      method: method === 'HEAD' ? method : 'GET',
      // Forward the parsed path. The raw one, appended to a node's address, could name another
      // host.
      path: pathname + search,
      authorization: headers.authorization,
    } as const;
    return relay.pass(via === null ? undefined : Number(via), upstream, response);
  }
  sendConsoleFile(pathname, request, response);
}

function checkOrigin({ headers }: IncomingMessage): void {
  const isSameOrigin =
    headers['x-highwater-control'] === '1' &&
    (headers.origin === undefined || headers.origin === `http://${headers.host ?? ''}`);
  if (!isSameOrigin)
    throw new HighwaterError(
      'PERMISSION_DENIED',
      "node actions are only accepted from the web console's own page",
    );
}

function parseAction(path: string): { readonly id: number; readonly action: NodeAction } {
  const match = /^\/api\/controls\/(\d{1,3})\/([a-z]+)$/.exec(path);
  const action = actions.find((name) => name === match?.[2]);
  if (match === null || action === undefined)
    throw new HighwaterError('INVALID_REQUEST', `unknown node action: ${path}`);
  return { id: Number(match[1]), action };
}
