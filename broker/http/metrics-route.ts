/** `/metrics`, for Prometheus. They name topics, so they are for those who may read the cluster. */
import type { IncomingMessage } from 'node:http';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { MetricsRegistry } from '../metrics/registry.ts';
import { end, type HttpServer } from './http-server.ts';
import { httpStatusOf } from './http-status.ts';

/** Adds the route; `checkReader` throws for whoever may not read. */
export function serveMetrics(
  server: HttpServer,
  registry: MetricsRegistry,
  checkReader: (request: IncomingMessage) => void,
): void {
  server.route('/metrics', async (request, response) => {
    try {
      checkReader(request);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      return end(response, httpStatusOf(error), `${error.message}\n`);
    }
    const text = await registry.text();
    response
      .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
      .end(text);
  });
}
