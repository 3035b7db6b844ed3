import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { createHttpServer } from '../../../../broker/listeners/http/http-server.ts';
import { createScrape, serveMetrics } from '../../../../broker/listeners/http/monitoring-routes.ts';
import { MetricsRegistry } from '../../../../broker/metrics/registry.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';

const rawRequest = (connection: string): string =>
  `GET /metrics HTTP/1.1\r\nhost: a\r\nconnection: ${connection}\r\n\r\n`;

describe('/metrics', () => {
  it('scrapes at most once per event-loop tick, however many requests arrive', async () => {
    let scrapesThisTick = 0;
    let maxPerTick = 0;
    const registry = new MetricsRegistry();
    registry.gauge('costly', 'Takes long.', () => {
      maxPerTick = Math.max(maxPerTick, ++scrapesThisTick);
      nodeClock.soon(() => (scrapesThisTick = 0));
      return 1;
    });
    const server = createHttpServer(silentLogger);
    serveMetrics(
      server,
      createScrape(registry, nodeClock, () => ({ key: '', isVisible: () => true })),
    );
    const port = await server.listen('127.0.0.1', 0);
    const responses = await Promise.all(
      Array.from({ length: 10 }, () => {
        const socket = connect(port, '127.0.0.1');
        socket.write(rawRequest('keep-alive').repeat(19) + rawRequest('close'));
        return text(socket);
      }),
    );
    await server.close();
    expect(responses.join('').match(/^costly 1$/gm)).toHaveLength(200);
    expect(maxPerTick).toBe(1);
  });
});
