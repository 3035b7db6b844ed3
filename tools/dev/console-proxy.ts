/**
 * The web console of `highwater dev`: one loopback address that keeps working while nodes are
 * killed and restarted. It proxies API requests to a live node, or to the one that the user
 * selected, and executes the console's fault-injection buttons and lessons.
 */
import {
  createServer,
  type IncomingMessage,
  request as openRequest,
  type ServerResponse,
} from 'node:http';
import { requireLoopbackHost } from '../../broker/listeners/http/access.ts';
import {
  actionsPath,
  requestUrl,
  serializePerConnection,
} from '../../broker/listeners/http/http-server.ts';
import { apiHeaders, sendJson, sendJsonError } from '../../broker/listeners/http/responses.ts';
import { acksLevels } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { FactsResponse, LessonsResponse } from '../console/lesson-messages.ts';
import {
  type ControlsResponse,
  type FaultMark,
  type NodeAction,
  nodeActions,
} from '../console/messages.ts';
import { rejectOtherSites, requireSameOrigin } from '../console/server/access.ts';
import { RequestFields } from '../console/server/request-fields.ts';
import { sendConsoleFile } from '../console/server/static-files.ts';
import type { ClusterControl } from './cluster-control.ts';
import { SampleTraffic } from './sample-traffic.ts';

export interface ConsoleProxy {
  /** `http://127.0.0.1:port` */
  readonly address: string;
  close(): Promise<void>;
}

/** Runs the lessons of the console's Lessons page, one at a time. */
export interface LessonHost {
  list(): LessonsResponse;
  /** Returns the ID of the run. */
  start(lesson: string, choices: Readonly<Record<string, string>>): string;
  /** The facts that a run has recorded, from this index on. */
  facts(run: string, from: number): FactsResponse;
  /** Resolves once the running lesson, if any, has removed its processes and files. */
  cancel(): Promise<void>;
}

interface ConsoleExtras {
  /** Enables sample traffic, which is sent to these addresses. */
  readonly brokers?: readonly string[];
  readonly lessons?: LessonHost | undefined;
}

interface Backend {
  readonly control: ClusterControl;
  readonly relay: NodeRelay;
  readonly sample: SampleTraffic | undefined;
  readonly lessons: LessonHost | undefined;
  /** The latest actions on nodes, oldest first. */
  readonly faults: FaultMark[];
}

const maxFaults = 50;

/** Listens on loopback. Port 0 picks a free port. */
export async function startConsoleProxy(
  control: ClusterControl,
  port: number,
  { brokers, lessons }: ConsoleExtras = {},
): Promise<ConsoleProxy> {
  const sample = brokers && new SampleTraffic(brokers);
  const backend: Backend = { control, relay: new NodeRelay(control), sample, lessons, faults: [] };
  // A pipelined response gets no close event while it is queued, and would leak its upstream
  // stream.
  const listener = serializePerConnection((request, response) => {
    handleRequest(backend, request, response).catch((error: unknown) =>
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
    async close() {
      const closed = new Promise((resolve) => server.close(resolve));
      server.closeAllConnections();
      await Promise.all([closed, sample?.stop(), lessons?.cancel()]);
    },
  };
}

async function handleRequest(
  backend: Backend,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const { control, relay, sample, lessons, faults } = backend;
  const { headers, method } = request;
  requireLoopbackHost(headers.host);
  const { pathname, search, searchParams } = requestUrl(request);
  if (pathname.startsWith('/api/')) rejectOtherSites(headers);
  if (method === 'POST') requireSameOrigin(request);
  if (lessons !== undefined && pathname.startsWith('/api/lessons'))
    return sendJson(
      response,
      200,
      await serveLessons(lessons, `${method} ${pathname}`, searchParams),
    );
  if (method === 'POST' && sample !== undefined && pathname.startsWith('/api/sample/')) {
    await controlSample(sample, pathname.slice('/api/sample/'.length));
    return sendJson(response, 200, {});
  }
  if (method === 'POST' && !pathname.startsWith(actionsPath)) {
    const { id, action } = parseAction(pathname);
    await actOnNode(backend, id, action);
    return sendJson(response, 200, {});
  }
  if (pathname === '/api/controls')
    return sendJson(response, 200, {
      nodes: control.nodes(),
      sample: sample?.view,
      faults,
      hasLessons: lessons !== undefined,
    } satisfies ControlsResponse);
  if (pathname.startsWith('/api/')) {
    const via = searchParams.get('via');
    const upstream = {
      method: method === 'HEAD' || method === 'POST' ? method : 'GET',
      body: request,
      // Forward the parsed path. The raw one, appended to a node's address, could name another
      // host.
      path: pathname + search,
      authorization: headers.authorization,
    } as const;
    return relay.forward(via === null ? undefined : Number(via), upstream, response);
  }
  sendConsoleFile(pathname, request, response);
}

async function actOnNode(
  { control, relay, sample, faults }: Backend,
  id: number,
  action: NodeAction,
): Promise<void> {
  const timestampMs = Date.now();
  const done = control.act(id, action);
  if (['kill', 'kill-in-flight', 'freeze'].includes(action)) relay.failOverFrom(id);
  const effect = sample?.onAction(action, done);
  faults.push({ timestampMs, node: id, action, effect });
  faults.splice(0, faults.length - maxFaults);
  await done;
}

async function serveLessons(
  lessons: LessonHost,
  route: string,
  query: URLSearchParams,
): Promise<object> {
  const fields = new RequestFields(query);
  switch (route) {
    case 'GET /api/lessons':
      return lessons.list();
    case 'GET /api/lessons/facts':
      return lessons.facts(fields.required('run'), fields.integer('from'));
    case 'POST /api/lessons/start': {
      const choices = [...query].filter(([name]) => name !== 'lesson');
      return { run: lessons.start(fields.required('lesson'), Object.fromEntries(choices)) };
    }
    case 'POST /api/lessons/cancel':
      await lessons.cancel();
      return {};
    default:
      throw new HighwaterError('INVALID_REQUEST', `unknown lesson request: ${route}`);
  }
}

/** The command is `stop`, or the acks level to start with. */
function controlSample(sample: SampleTraffic, command: string): Promise<void> {
  if (command === 'stop') return sample.stop();
  const acks = acksLevels.find((level) => level === command);
  if (acks !== undefined) return sample.start(acks);
  throw new HighwaterError(
    'INVALID_REQUEST',
    `invalid acks "${command}": expected ${acksLevels.join(', ')}`,
  );
}

function parseAction(path: string): { readonly id: number; readonly action: NodeAction } {
  const match = /^\/api\/controls\/(\d{1,3})\/([a-z-]+)$/.exec(path);
  const action = nodeActions.find((name) => name === match?.[2]);
  if (match === null || action === undefined)
    throw new HighwaterError('INVALID_REQUEST', `unknown node action: ${path}`);
  return { id: Number(match[1]), action };
}

interface ProxiedRequest {
  /**
   * HEAD must be forwarded as HEAD: its response is sent on end, and a GET of the feed never ends.
   */
  readonly method: 'GET' | 'HEAD' | 'POST';
  readonly body: IncomingMessage;
  /** Includes the query string. */
  readonly path: string;
  readonly authorization: string | undefined;
}

interface ProxiedStream {
  readonly node: number;
  /** The user selected this node, so the stream must not fail over to another. */
  readonly isChosen: boolean;
  end(): void;
}

/** Timeouts for the response headers: a healthy node starts its live feed immediately. */
const feedTimeoutMs = 1_500;
const apiTimeoutMs = 8_000;

/** Forwards console API requests to a node and streams the responses back. */
class NodeRelay {
  readonly #control: ClusterControl;
  readonly #streams = new Set<ProxiedStream>();

  constructor(control: ClusterControl) {
    this.#control = control;
  }

  /** Uses the chosen node, or else the first that responds, trying healthy nodes first. */
  async forward(
    chosen: number | undefined,
    request: ProxiedRequest,
    response: ServerResponse,
  ): Promise<void> {
    const nodes = this.#control.nodes();
    const order = [
      ...nodes.filter(({ condition }) => condition === 'running'),
      ...nodes.filter(({ condition }) => condition === 'slowed' || condition === 'isolated'),
    ].map(({ id }) => id);
    const closed = new AbortController();
    response.once('close', () => closed.abort());
    for (const id of chosen === undefined ? order : [chosen]) {
      const nodeResponse = await this.#send(id, request, closed.signal);
      if (closed.signal.aborted) return;
      if (nodeResponse === undefined && request.method === 'POST')
        throw new HighwaterError(
          'CONNECTION_LOST',
          `node ${id} did not respond; check the result before you repeat the change`,
        );
      if (nodeResponse === undefined) continue;
      this.#pipe({ node: id, isChosen: chosen !== undefined }, nodeResponse, response);
      return;
    }
    throw new HighwaterError(
      'CONNECTION_LOST',
      'no node responded; check that at least one is running',
    );
  }

  /**
   * Ends the streams from a node that the user did not select, so browsers reconnect to another.
   */
  failOverFrom(node: number): void {
    for (const stream of this.#streams) if (stream.node === node && !stream.isChosen) stream.end();
  }

  #send(
    id: number,
    { method, path, authorization, body }: ProxiedRequest,
    signal: AbortSignal,
  ): Promise<IncomingMessage | undefined> {
    const isLive = path.startsWith('/api/live');
    return new Promise((resolve) => {
      const upstream = openRequest(`http://${this.#control.http(id)}${path}`, {
        method,
        headers: {
          'x-highwater-control': '1',
          ...(authorization !== undefined && { authorization }),
        },
        signal,
      });
      const timer = setTimeout(() => upstream.destroy(), isLive ? feedTimeoutMs : apiTimeoutMs);
      upstream.on('response', (nodeResponse) => {
        clearTimeout(timer);
        resolve(nodeResponse);
      });
      upstream.on('error', () => {
        clearTimeout(timer);
        resolve(undefined);
      });
      if (method === 'POST') body.pipe(upstream);
      else upstream.end();
    });
  }

  #pipe(
    from: { readonly node: number; readonly isChosen: boolean },
    nodeResponse: IncomingMessage,
    response: ServerResponse,
  ): void {
    const stream: ProxiedStream = {
      ...from,
      end: () => {
        nodeResponse.destroy();
        response.end();
      },
    };
    this.#streams.add(stream);
    const cleanUp = (): void => {
      this.#streams.delete(stream);
      nodeResponse.destroy();
    };
    nodeResponse.on('error', () => response.destroy());
    nodeResponse.on('close', () => response.end());
    response.on('close', cleanUp);
    const { 'content-type': type = 'application/json' } = nodeResponse.headers;
    response.writeHead(nodeResponse.statusCode ?? 502, {
      'content-type': type,
      ...apiHeaders,
    });
    nodeResponse.pipe(response);
  }
}
