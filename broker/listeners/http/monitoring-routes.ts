/** Routes for monitoring systems: `/healthz`, `/readyz` and `/metrics`. */
import type { IncomingMessage } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../../../proto/runtime/time-slicing.ts';
import type { MetricsRegistry } from '../../observability/metrics/registry.ts';
import type { NodeReadiness } from '../../observability/readiness.ts';
import type { MetricsView } from './access.ts';
import type { HttpServer } from './http-server.ts';
import { sendText, toHttpStatus } from './responses.ts';

/** Routes that are unavailable until the node's roles have started. */
const pathsAfterStartup: readonly string[] = ['/', '/metrics', '/api/live'];

/**
 * Adds `/healthz` (the process is alive) and `/readyz` (the node is serving), plus 503 placeholders
 * for routes that are added later.
 */
export function serveHealth(server: HttpServer, readiness: NodeReadiness): void {
  server.route('/healthz', (_request, response) => sendText(response, 200, 'ok\n'));
  server.route('/readyz', (_request, response) => {
    const reasons = readiness.reasons;
    if (reasons.length === 0) sendText(response, 200, 'ready\n');
    else sendText(response, 503, `${reasons.join('\n')}\n`);
  });
  for (const path of pathsAfterStartup)
    server.route(path, (_request, response) =>
      sendText(response, 503, `the node is starting: ${readiness.reasons.join(', ')}\n`),
    );
}

/** Adds `/metrics`. `checkAccess` throws to reject a request. */
export function serveMetrics(
  server: HttpServer,
  registry: MetricsRegistry,
  clock: Clock,
  checkAccess: (request: IncomingMessage) => MetricsView | Promise<MetricsView>,
): void {
  const scrape = coalesceScrapes(registry, clock);
  server.route('/metrics', async (request, response) => {
    let view: MetricsView;
    try {
      view = await checkAccess(request);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      return sendText(response, toHttpStatus(error), `${error.message}\n`);
    }
    const text = await scrape(view);
    response
      .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
      .end(text);
  });
}

/**
 * Shares one scrape among all requests for a view that arrive in the same event-loop tick. A scrape visits
 * every partition, and Node delivers requests back to back without running timers, so hundreds in a
 * row would delay heartbeats until the broker's lease expired.
 */
function coalesceScrapes(
  registry: MetricsRegistry,
  clock: Clock,
): (view: MetricsView) => Promise<string> {
  const pending = new Map<string, Promise<string>>();
  return ({ key, isVisible }) => {
    const next =
      pending.get(key) ??
      yieldToEventLoop(clock).then(() => {
        pending.delete(key);
        return registry.render(isVisible);
      });
    pending.set(key, next);
    return next;
  };
}
