/** The web console's routes: its static files, its live feed and its read-only JSON API. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeConfig } from '../../../proto/model/node-settings.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { ClientPool } from '../../observability/console/client-pool.ts';
import { createGroupsReader } from '../../observability/console/group-pages.ts';
import type { LiveFeed } from '../../observability/console/live-feed.ts';
import {
  createRecordPageReader,
  parseRecordsQuery,
} from '../../observability/console/record-pages.ts';
import type { Authorizer } from '../../security/authorizer.ts';
import { parseBearerToken } from '../../security/token-authorizer.ts';
import { checkConsoleRequest, consoleAccess, httpCredentials } from './access.ts';
import { type HttpHandler, type HttpServer, requestPath } from './http-server.ts';
import { closeSignal, sendJson, sendJsonBytes, sendJsonError, sendText } from './responses.ts';
import { sendConsoleFile } from './static-files.ts';

export interface ConsoleRoutesOptions {
  readonly config: NodeConfig;
  readonly clock: Clock;
  readonly authorizer: Authorizer;
  readonly feed: LiveFeed;
  readonly clients: ClientPool;
}

export function serveConsole(server: HttpServer, options: ConsoleRoutesOptions): void {
  const { config, clock, authorizer, clients } = options;
  const access = consoleAccess(config);
  for (const path of ['/', '/dashboard/', '/proto/console/'])
    server.route(path, (request, response) => {
      if (access.kind === 'off') sendText(response, 404, `${access.reason}\n`);
      else sendConsoleFile(requestPath(request), request, response);
    });

  const apiRoute = (path: string, handler: HttpHandler): void =>
    server.route(path, async (request, response) => {
      try {
        checkConsoleRequest(config, authorizer, request);
        await handler(request, response);
      } catch (caught) {
        sendJsonError(response, caught);
      }
    });
  const clientFor = ({ headers }: IncomingMessage) =>
    clients.get(parseBearerToken(headers.authorization));
  const readRecords = createRecordPageReader(clock);
  const readGroupsJson = createGroupsReader(clock);

  apiRoute('/api/live', (request, response) => streamFeed(options, request, response));
  apiRoute('/api/records', async (request, response) => {
    const signal = closeSignal(response);
    const client = await clientFor(request);
    const query = parseRecordsQuery(new URL(request.url ?? '/', 'http://localhost').searchParams);
    sendJson(response, 200, await readRecords(client, query, signal));
  });
  apiRoute('/api/groups', async (request, response) => {
    const signal = closeSignal(response);
    sendJsonBytes(response, 200, await readGroupsJson(await clientFor(request), signal));
  });
  // A node offers no fault injection. The proxy of `highwater dev` serves this route instead.
  apiRoute('/api/controls', (_request, response) => sendJson(response, 200, { nodes: [] }));
}

/** Streams server-sent events until the browser disconnects or its permissions change. */
function streamFeed(
  { feed, authorizer }: ConsoleRoutesOptions,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  if (!feed.hasCapacity)
    throw new HighwaterError(
      'OVERLOADED',
      "too many browsers are connected to this node's web console",
    );
  response.writeHead(200, {
    'content-type': 'text/event-stream; charset=utf-8',
    'cache-control': 'no-store',
    'x-accel-buffering': 'no',
  });
  // A HEAD response is only sent when it ends, which a subscribed stream never does.
  if (request.method === 'HEAD') return void response.end();
  const unsubscribe = feed.subscribe(response);
  const unwatch = authorizer.watch?.(httpCredentials(request.headers), () => response.destroy());
  request.once('close', () => {
    unwatch?.();
    unsubscribe();
  });
}
