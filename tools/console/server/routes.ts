/** The web console's routes: its static files, its live feed and its JSON API. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { NodeConfig } from '../../../broker/config/node-settings.ts';
import { httpCredentials } from '../../../broker/listeners/http/access.ts';
import {
  actionsPath,
  type HttpHandler,
  type HttpServer,
  requestPath,
  requestUrl,
  verifiedSubject,
} from '../../../broker/listeners/http/http-server.ts';
import {
  closeSignal,
  sendDownload,
  sendJson,
  sendJsonBytes,
  sendJsonError,
  sendText,
} from '../../../broker/listeners/http/responses.ts';
import type { AccessControl } from '../../../broker/security/access-control.ts';
import type { Principal } from '../../../broker/security/authenticator.ts';
import {
  BatchInspector,
  type InspectionWorker,
} from '../../../broker/storage/compression/batch-inspector.ts';
import type { Client } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { beginActivity } from '../../../proto/runtime/activity.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import { slotOf } from '../../../proto/runtime/node/connection-limits.ts';
import type { SessionResponse } from '../messages.ts';
import {
  certificateRefusal,
  checkConsoleRequest,
  consoleAccess,
  readOnlyReason,
  requireSameOrigin,
} from './access.ts';
import type { ClientPool } from './client-pool.ts';
import { createGroupsReader, readGroups } from './group-pages.ts';
import type { LiveFeed, Viewer } from './live-feed.ts';
import { actions, type Operation, queries } from './operations.ts';
import { batchOpener, createRecordPageReader, parseRecordsQuery } from './record-pages.ts';
import { RequestFields } from './request-fields.ts';
import { sendConsoleFile } from './static-files.ts';

export interface ConsoleRoutesOptions {
  readonly config: NodeConfig;
  readonly clock: Clock;
  readonly access: AccessControl;
  readonly feed: LiveFeed;
  readonly clients: ClientPool;
  readonly inspectionWorker?: InspectionWorker | undefined;
}

type ApiHandler = (
  request: IncomingMessage,
  response: ServerResponse,
  principal: Principal,
) => ReturnType<HttpHandler>;

const maxFormBytes = 1024 * 1024;
const maxOperations = 16;
const maxFeeds = 32;
/** Has room for twenty round trips of 300 ms, and is shorter than the browser's timeout. */
const operationTimeoutMs = 6_000;

export function serveConsole(server: HttpServer, options: ConsoleRoutesOptions): void {
  const { config, clock, access, clients } = options;
  const availability = consoleAccess(config);
  for (const path of ['/', '/console/'])
    server.route(path, (request, response) => {
      const refusal = certificateRefusal(config, request);
      if (availability.kind === 'off') sendText(response, 404, `${availability.reason}\n`);
      else if (refusal !== undefined) sendText(response, 403, `${refusal}\n`);
      else sendConsoleFile(requestPath(request), request, response);
    });

  const apiRoute = (path: string, handler: ApiHandler): void =>
    server.route(path, async (request, response) => {
      try {
        const principal = await checkConsoleRequest(config, access, request);
        // Handlers clean up when the connection closes, which it may have done during the login.
        if (request.socket.destroyed)
          throw new HighwaterError('CANCELLED', 'the browser has disconnected');
        slotOf(request.socket)?.claim(principal.name);
        beginActivity(`console ${path}`, principal.name);
        await handler(request, response, principal);
      } catch (caught) {
        sendJsonError(response, caught);
      }
    });
  const clientFor = ({ headers: { authorization } }: IncomingMessage, { name, host }: Principal) =>
    clients.get(authorization === undefined ? undefined : { name, host, authorization });
  const readRecords = createRecordPageReader(clock);
  const readGroupsJson = createGroupsReader(clock);
  const inspector = new BatchInspector(clock, options.inspectionWorker);
  const handlerFor = operationHandlers(clock, inspector, clientFor);
  const findGroups = handlerFor((client, fields, { signal }) =>
    readGroups(client, clock, signal, fields.text('filter')),
  );

  for (const [name, query] of Object.entries(queries)) apiRoute(`/api/${name}`, handlerFor(query));
  for (const [name, action] of Object.entries(actions))
    apiRoute(actionsPath + name, (request, response, principal) => {
      requireSameOrigin(request);
      const reason = readOnlyReason(config, verifiedSubject(request));
      if (reason !== undefined) throw new HighwaterError('PERMISSION_DENIED', reason);
      return handlerFor(action)(request, response, principal);
    });
  apiRoute('/api/session', (request, response, principal) =>
    sendJson(response, 200, {
      principal: principal.name,
      readOnlyReason: readOnlyReason(config, verifiedSubject(request)) ?? null,
    } satisfies SessionResponse),
  );
  apiRoute('/api/usage', (_request, response, principal) =>
    sendJson(response, 200, options.feed.usage(viewerOf(access, principal))),
  );
  const feeds = new MemoryBudget(maxFeeds);
  apiRoute('/api/live', (request, response, principal) =>
    streamFeed(options, feeds, principal, request, response),
  );
  apiRoute('/api/records', async (request, response, principal) => {
    const signal = closeSignal(response);
    const client = await clientFor(request, principal);
    const query = parseRecordsQuery(queryParams(request));
    const open = batchOpener(inspector, clock, principal.name);
    sendJson(response, 200, await readRecords(client, query, signal, open));
  });
  apiRoute('/api/groups', async (request, response, principal) => {
    if (queryParams(request).has('filter')) return findGroups(request, response, principal);
    const signal = closeSignal(response);
    sendJsonBytes(response, 200, await readGroupsJson(await clientFor(request, principal), signal));
  });
  // A node offers no fault injection. The proxy of `highwater dev` serves this route instead.
  apiRoute('/api/controls', (_request, response) => sendJson(response, 200, { nodes: [] }));
}

/** Turns operations into handlers that share one limit on requests in flight. */
function operationHandlers(
  clock: Clock,
  inspector: BatchInspector,
  clientFor: (request: IncomingMessage, principal: Principal) => Promise<Client>,
): (operation: Operation) => ApiHandler {
  const inFlight = new MemoryBudget(maxOperations);
  return (operation) => async (request, response, principal) => {
    const account = inFlight.open(principal.name, principal);
    if (!account.hasRoom)
      throw new HighwaterError(
        'OVERLOADED',
        `the web console is already handling ${maxOperations} requests; try again`,
      );
    account.charge(1);
    const cancel = new AbortController();
    response.once('close', () => cancel.abort());
    // Readers have no timeout. Other calls get time to report their own, which says more.
    const timer = clock.after(operationTimeoutMs + 1_000, () => cancel.abort());
    try {
      const isAction = request.method === 'POST';
      const fields = new RequestFields(isAction ? await readForm(request) : queryParams(request));
      const open = batchOpener(inspector, clock, principal.name);
      const result = await operation(
        await clientFor(request, principal),
        fields,
        {
          timeoutMs: operationTimeoutMs,
          signal: cancel.signal,
        },
        open,
      );
      if (Buffer.isBuffer(result)) sendDownload(response, result);
      else sendJson(response, 200, result ?? {});
    } catch (caught) {
      if (!cancel.signal.aborted) throw caught;
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `the cluster did not respond within ${operationTimeoutMs} ms; check the result before you repeat a change`,
        { cause: caught },
      );
    } finally {
      timer.cancel();
      account.close();
    }
  };
}

function queryParams(request: IncomingMessage): URLSearchParams {
  return requestUrl(request).searchParams;
}

/** An oversized body is read and discarded, so that the browser receives the error. */
async function readForm(request: AsyncIterable<Buffer>): Promise<URLSearchParams> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request) {
    bytes += chunk.length;
    if (bytes <= maxFormBytes) chunks.push(chunk);
  }
  if (bytes > maxFormBytes)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `the form has ${bytes} bytes, but the limit is ${maxFormBytes}; use the command line for larger records`,
    );
  return new URLSearchParams(Buffer.concat(chunks).toString());
}

function viewerOf({ authorizer }: AccessControl, principal: Principal): Viewer {
  return {
    mayDescribe: (resource) => authorizer.allows(principal, 'describe', resource),
    maySeeEvent: (event) => authorizer.maySeeEvent(principal, event),
  };
}

/** Streams server-sent events until the browser disconnects or its permissions change. */
function streamFeed(
  { feed, access }: ConsoleRoutesOptions,
  feeds: MemoryBudget,
  principal: Principal,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const account = feeds.open(principal.name, principal);
  if (!account.hasRoom)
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
  account.charge(1);
  const unsubscribe = feed.subscribe(response, viewerOf(access, principal));
  const unwatch = access.watch(principal, httpCredentials(request.headers), () =>
    response.destroy(),
  );
  request.once('close', () => {
    account.close();
    unwatch();
    unsubscribe();
  });
}
