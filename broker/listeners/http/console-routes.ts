/**
 * The dashboard of a node: the page, the live stream and the questions that the page asks. It reads and
 * never changes anything. What it costs is paid while somebody looks.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeSettings } from '../../../proto/model/node-settings.ts';
import { OwnClients, type OwnClientsOptions } from '../../observability/console/client-pool.ts';
import { sharedGroups } from '../../observability/console/group-pages.ts';
import type { LiveFeed } from '../../observability/console/live-feed.ts';
import { recordPages, recordsQuestion } from '../../observability/console/record-pages.ts';
import type { Authorizer } from '../../security/authorizer.ts';
import {
  callerOf,
  checkHost,
  checkReader,
  type DashboardAccess,
  dashboardAccess,
  isKnownHost,
  isOwnHost,
  tokenOf,
} from './access.ts';
import { end, type HttpServer } from './http-server.ts';
import { httpStatusOf } from './http-status.ts';
import { serveFile, serveJson, serveJsonBytes } from './serve-static.ts';

export interface DashboardOptions extends OwnClientsOptions {
  readonly settings: NodeSettings;
  readonly authorizer: Authorizer;
  readonly feed: LiveFeed;
}

/** What else is at the paths of the dashboard is a file of it. */
const page = '/dashboard/index.html';

export class Dashboard {
  readonly #options: DashboardOptions;
  readonly #access: DashboardAccess;
  readonly #clients: OwnClients;

  constructor(options: DashboardOptions) {
    this.#options = options;
    this.#access = dashboardAccess(options.settings);
    this.#clients = new OwnClients(options);
  }

  /** Adds the routes. */
  serve(http: HttpServer): void {
    const { feed, clock, authorizer } = this.#options;
    http.route('/', (request, response) => this.#file(page, request, response));
    for (const prefix of ['/dashboard/', '/proto/console/'])
      http.route(prefix, (request, response) => this.#file(pathOf(request), request, response));
    this.#question(http, '/api/live', (request, response) => {
      if (!feed.hasRoom)
        throw new HighwaterError('OVERLOADED', 'too many browsers look at this dashboard');
      response.writeHead(200, {
        'content-type': 'text/event-stream; charset=utf-8',
        'cache-control': 'no-store',
        'x-accel-buffering': 'no',
      });
      // Who asks for the head alone gets no event, and would wait for its end.
      if (request.method === 'HEAD') return void response.end();
      const leave = feed.join(response);
      const unwatch = authorizer.watch?.(callerOf(request.headers), () => response.destroy());
      request.once('close', () => {
        unwatch?.();
        leave();
      });
    });
    const readRecords = recordPages(clock);
    this.#question(http, '/api/records', async (request, response) => {
      const left = leftOf(response);
      const client = await this.#clients.of(tokenOf(request.headers));
      const question = recordsQuestion(new URL(request.url ?? '/', 'http://own').searchParams);
      serveJson(response, 200, await readRecords(client, question, left));
    });
    const groupsOf = sharedGroups(clock);
    this.#question(http, '/api/groups', async (request, response) => {
      const left = leftOf(response);
      const client = await this.#clients.of(tokenOf(request.headers));
      serveJsonBytes(response, 200, await groupsOf(client, left));
    });
    // A node by itself offers nothing: who runs the cluster answers this in front of it.
    this.#question(http, '/api/controls', (_request, response) =>
      serveJson(response, 200, { nodes: [] }),
    );
  }

  async close(): Promise<void> {
    this.#options.feed.close();
    await this.#clients.close();
  }

  #file(path: string, request: IncomingMessage, response: ServerResponse): void {
    if (this.#access.kind === 'off')
      return end(response, 404, `the dashboard is off here: ${this.#access.reason}\n`);
    serveFile(path, request, response);
  }

  #question(
    http: HttpServer,
    path: string,
    answer: (request: IncomingMessage, response: ServerResponse) => void | Promise<void>,
  ): void {
    http.route(path, async (request, response) => {
      try {
        this.#check(request);
        await answer(request, response);
      } catch (caught) {
        const error = HighwaterError.from(caught);
        if (response.headersSent) response.destroy();
        else serveJson(response, httpStatusOf(error), { code: error.code, message: error.message });
      }
    });
  }

  #check({ headers }: IncomingMessage): void {
    const access = this.#access;
    if (access.kind === 'off')
      throw new HighwaterError('PERMISSION_DENIED', `the dashboard is off here: ${access.reason}`);
    const { host } = headers;
    const isOwn = access.isLoopback ? isOwnHost(host) : isKnownHost(host, this.#options.settings);
    if (!access.asksForToken) checkHost(isOwn);
    // No certificate counts here: brokers are asked in the reader's name, and only a token can be passed on.
    checkReader(this.#options.authorizer, headers);
  }
}

/** Aborted when nobody waits for the answer any more. */
function leftOf(response: ServerResponse): AbortSignal {
  const left = new AbortController();
  response.once('close', () => left.abort());
  return left.signal;
}

function pathOf(request: IncomingMessage): string {
  return (request.url ?? '/').split('?', 1)[0] ?? '/';
}
