/** Routes for monitoring systems: `/healthz`, `/readyz` and `/metrics`. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { beginActivity } from '../../../proto/runtime/activity.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { slotOf } from '../../../proto/runtime/node/connection-limits.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import type { NodeReadiness } from '../../cluster/readiness.ts';
import type { MetricsRegistry } from '../../metrics/registry.ts';
import { describeCaller, type HttpCaller, type MetricsView } from './access.ts';
import type { HttpServer } from './http-server.ts';
import { sendText, toHttpStatus } from './responses.ts';

/** Routes that are unavailable until the node's roles have started. */
const pathsAfterStartup: readonly string[] = ['/', '/metrics', '/api/live'];

/** Adds the probes, plus 503 placeholders for routes that are added later. */
export function serveHealth(server: HttpServer, readiness: NodeReadiness): void {
  serveProbes(server, () => readiness.reasons);
  for (const path of pathsAfterStartup)
    server.route(path, (_request, response) =>
      sendText(response, 503, `the node is starting: ${readiness.reasons.join(', ')}\n`),
    );
}

/** Adds `/healthz` (the process is alive) and `/readyz` (there is no reason not to be ready). */
export function serveProbes(
  server: HttpServer,
  findReasons: () => readonly string[] | Promise<readonly string[]>,
): void {
  server.route('/healthz', (_request, response) => sendText(response, 200, 'ok\n'));
  server.route('/readyz', async (_request, response) => {
    const reasons = await findReasons();
    if (reasons.length === 0) sendText(response, 200, 'ready\n');
    else sendText(response, 503, `${reasons.join('\n')}\n`);
  });
}

/** An HTTP status, with the metrics or an error message. */
export interface ScrapeResult {
  readonly status: number;
  readonly text: string;
  /** Set if the caller has signed in. */
  readonly principal?: string | undefined;
}

/** Renders the metrics that a caller may see. */
export type Scrape = (caller: HttpCaller) => Promise<ScrapeResult>;

/** `checkAccess` throws to reject a caller. */
export function createScrape(
  registry: MetricsRegistry,
  clock: Clock,
  checkAccess: (caller: HttpCaller) => MetricsView | Promise<MetricsView>,
): Scrape {
  const render = coalesceScrapes(registry, clock);
  return async (caller) => {
    let view: MetricsView;
    try {
      view = await checkAccess(caller);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      return { status: toHttpStatus(error), text: `${error.message}\n` };
    }
    return { status: 200, text: await render(view), principal: view.principal };
  };
}

/** Adds `/metrics`. */
export function serveMetrics(server: HttpServer, scrape: Scrape): void {
  server.route('/metrics', async (request, response) => {
    const { status, text, principal } = await scrape(describeCaller(request));
    if (principal !== undefined) slotOf(request.socket)?.claim(principal);
    if (status !== 200) return sendText(response, status, text);
    response
      .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
      .end(text);
  });
}

/**
 * Runs one scrape of a view at a time, and shares the next among all requests that arrive meanwhile.
 * A scrape visits every partition, so hundreds at once would starve the node's other background work.
 */
export function coalesceScrapes(
  registry: MetricsRegistry,
  clock: Clock,
): (view: MetricsView) => Promise<string> {
  const pending = new Map<string, Promise<string>>();
  const scrapes = new FairSemaphore(clock, { each: 1 });
  return ({ key, isVisible }) => {
    const next =
      pending.get(key) ??
      scrapes.run(key, async () => {
        await schedulerOf(clock).background.yield();
        pending.delete(key);
        beginActivity('metrics-scrape');
        return registry.render(isVisible, clock);
      });
    pending.set(key, next);
    return next;
  };
}
