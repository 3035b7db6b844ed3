import { get } from 'node:http';
import { expect, it } from 'vitest';
import { Dashboard } from '../../../../broker/listeners/http/console-routes.ts';
import { createHttpServer } from '../../../../broker/listeners/http/http-server.ts';
import type { LiveFeed } from '../../../../broker/observability/console/live-feed.ts';
import { allowAllAuthorizer } from '../../../../broker/security/authorizer.ts';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { connect } from '../../../../client/index.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';

it('a question for groups or records is given up when whoever asked has left', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  await using client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  await client.producer().send({ topic: 'orders', value: 'one' });
  const dashboard = new Dashboard({
    ...{ clock: nodeClock, random: nodeRandom, certificates: undefined },
    brokers: () => cluster.brokers,
    settings: new Map([['http-listen', '127.0.0.1:0']]),
    authorizer: allowAllAuthorizer,
    feed: { close: () => undefined } as LiveFeed,
  });
  const http = createHttpServer(silentLogger);
  let onAnswered = (_status: number): void => undefined;
  // The connection ends as soon as the question is there.
  dashboard.serve({
    ...http,
    route: (path, handler) =>
      http.route(path, async (request, response) => {
        request.socket.destroy();
        await handler(request, response);
        onAnswered(response.statusCode);
      }),
  });
  const port = await http.listen('127.0.0.1', 0);
  const statusOf = (path: string): Promise<number> =>
    new Promise((resolve) => {
      onAnswered = resolve;
      get(`http://127.0.0.1:${port}${path}`).on('error', () => undefined);
    });
  const statuses = [await statusOf('/api/groups'), await statusOf('/api/records?topic=orders')];
  await dashboard.close();
  await http.close();
  expect(statuses).toEqual([503, 503]);
});
