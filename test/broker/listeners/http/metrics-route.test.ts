/** A scrape reads every partition: heartbeats have to get their turn between two of them. */
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { createHttpServer } from '../../../../broker/listeners/http/http-server.ts';
import { serveMetrics } from '../../../../broker/listeners/http/monitoring-routes.ts';
import { MetricsRegistry } from '../../../../broker/observability/metrics/registry.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';

const asking = (connection: string): string =>
  `GET /metrics HTTP/1.1\r\nhost: a\r\nconnection: ${connection}\r\n\r\n`;

it('the figures are read once in a turn of the event loop, however many ask', async () => {
  let inThisTurn = 0;
  let most = 0;
  const registry = new MetricsRegistry();
  registry.gauge('costly', 'Takes long.', () => {
    most = Math.max(most, ++inThisTurn);
    nodeClock.soon(() => (inThisTurn = 0));
    return 1;
  });
  const server = createHttpServer(silentLogger);
  serveMetrics(server, registry, nodeClock, () => undefined);
  const port = await server.listen('127.0.0.1', 0);
  const answers = await Promise.all(
    Array.from({ length: 10 }, () => {
      const socket = connect(port, '127.0.0.1');
      socket.write(asking('keep-alive').repeat(19) + asking('close'));
      return text(socket);
    }),
  );
  await server.close();
  expect(answers.join('').match(/^costly 1$/gm)).toHaveLength(200);
  expect(most).toBe(1);
});
