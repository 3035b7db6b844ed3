/** `/metrics`, for Prometheus. They name topics, so they are for those who may read the cluster. */
import type { IncomingMessage } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { yieldToEventLoop } from '../../../proto/runtime/time-slicing.ts';
import type { MetricsRegistry } from '../../observability/metrics/registry.ts';
import { end, type HttpServer } from './http-server.ts';
import { httpStatusOf } from './http-status.ts';

/** Adds the route; `checkReader` throws for whoever may not read. */
export function serveMetrics(
  server: HttpServer,
  registry: MetricsRegistry,
  clock: Clock,
  checkReader: (request: IncomingMessage) => void,
): void {
  const scrape = sharedScrapes(registry, clock);
  server.route('/metrics', async (request, response) => {
    try {
      checkReader(request);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      return end(response, httpStatusOf(error), `${error.message}\n`);
    }
    const text = await scrape();
    response
      .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
      .end(text);
  });
}

/**
 * All who ask in one turn get one text, made after that turn. A scrape goes through every partition, and Node hands
 * over request after request without a look at timers: hundreds in a row would cost the node its lease.
 */
function sharedScrapes(registry: MetricsRegistry, clock: Clock): () => Promise<string> {
  let next: Promise<string> | undefined;
  return () => {
    next ??= yieldToEventLoop(clock).then(() => {
      next = undefined;
      return registry.render();
    });
    return next;
  };
}
