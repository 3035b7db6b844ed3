import { mkdtemp, rm } from 'node:fs/promises';
import { get, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../../broker/config/node-settings.ts';
import {
  createHttpServer,
  type HttpServer,
} from '../../../../broker/listeners/http/http-server.ts';
import { AccessControl } from '../../../../broker/security/access-control.ts';
import { AuditLog } from '../../../../broker/security/audit-log.ts';
import { openAuthenticator } from '../../../../broker/security/authenticator.ts';
import { connect } from '../../../../client/index.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import type { FeedMessage, StateMessage } from '../../../../tools/console/messages.ts';
import { ClientPool } from '../../../../tools/console/server/client-pool.ts';
import type { LiveFeed } from '../../../../tools/console/server/live-feed.ts';
import { serveConsole } from '../../../../tools/console/server/routes.ts';
import { consoleClientFactory } from '../../../../tools/console/server/start-console.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { startSingleNode } from '../../../broker/main/single-node.ts';

describe('web console API', () => {
  it('cancels a groups or records request when the browser disconnects', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    await client.producer().send({ topic: 'orders', value: 'one' });
    const open = consoleClientFactory({ clock: nodeClock, random: nodeRandom });
    const clients = new ClientPool({
      clock: nodeClock,
      certificates: undefined,
      connect: () => open(cluster.brokers),
    });
    const http = createHttpServer(silentLogger);
    let onHandled = (_status: number): void => undefined;
    // Drop the connection as soon as a request arrives.
    const dropping: HttpServer = {
      ...http,
      route: (path, handler) =>
        http.route(path, async (request, response) => {
          request.socket.destroy();
          await handler(request, response);
          onHandled(response.statusCode);
        }),
    };
    serveConsole(dropping, {
      config: createNodeConfig({}),
      clock: nodeClock,
      access: new AccessControl(
        openAuthenticator,
        () => emptyImage,
        new AuditLog(silentLogger, nodeClock),
      ),
      feed: {} as LiveFeed,
      clients,
    });
    const port = await http.listen('127.0.0.1', 0);
    const statusOf = (path: string): Promise<number> =>
      new Promise((resolve) => {
        onHandled = resolve;
        get(`http://127.0.0.1:${port}${path}`).on('error', () => undefined);
      });
    const statuses = [await statusOf('/api/groups'), await statusOf('/api/records?topic=orders')];
    await clients.close();
    await http.close();
    expect(statuses).toEqual([503, 503]);
  });

  it('blames the request, not the cluster, for a URL with a wrong offset or name', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const statuses = [
      'records?topic=orders&from=%',
      'records?topic=orders&from=99',
      'value?topic=orders&partition=0&offset=99',
      'queue?name=none',
      'transaction?id=none',
    ].map(async (path) => (await fetch(`http://${cluster.httpAddresses[0]}/api/${path}`)).status);
    expect(await Promise.all(statuses)).toEqual([400, 400, 400, 404, 404]);
  });

  it('rejects reads that a browser makes for another site', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const url = `http://${cluster.httpAddresses[0]}/api/session`;
    const statuses = ['cross-site', 'same-site', 'same-origin', 'none'].map(
      async (site) =>
        (await fetch(url, { method: 'HEAD', headers: { 'sec-fetch-site': site } })).status,
    );
    expect(await Promise.all(statuses)).toEqual([403, 403, 200, 200]);
  });

  it('withholds records and names from a user without the required client certificate', async () => {
    const folder = 'test/proto/rpc/grpc/certificates';
    const settings = {
      'tls-cert': `${folder}/server.pem`,
      'tls-key': `${folder}/server.key.pem`,
      'tls-ca': `${folder}/authority.pem`,
    };
    await using cluster = await startDevCluster({ nodes: 1, settings });
    const statuses = ['records', 'value', 'session'].map(
      async (name) =>
        (await fetch(`http://${cluster.httpAddresses[0]}/api/${name}`, { method: 'HEAD' })).status,
    );
    expect(await Promise.all(statuses)).toEqual([403, 403, 403]);
  });

  it('does not count HEAD /api/live towards the subscriber limit', { tags: 'slow' }, async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-head-'));
    const node = await startSingleNode(data);
    for (let time = 0; time < 40; time++) {
      const url = `http://${node.addresses.http}/api/live`;
      expect((await fetch(url, { method: 'HEAD' })).status).toBe(200);
    }
    await node.kill();
    await rm(data, { recursive: true });
  });

  /** Returns the first state message of the live feed that matches. */
  async function firstState(address: string, matches: (state: StateMessage) => boolean) {
    const { body } = await fetch(`http://${address}/api/live`);
    let rest = '';
    for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines.filter((candidate) => candidate.startsWith('data:'))) {
        const message = JSON.parse(line.slice('data:'.length)) as FeedMessage;
        if ('isStale' in message && matches(message)) return message;
      }
    }
    throw new Error('the stream has ended');
  }

  it('marks the feed of a controller-only node as stale when it loses its quorum', {
    tags: 'slow',
  }, async () => {
    const settings = { roles: 'controller', 'election-ms': '200' };
    await using cluster = await startDevCluster({ nodes: 2, settings });
    const [address = ''] = cluster.httpAddresses;
    expect(await firstState(address, ({ controller }) => controller !== null)).toMatchObject({
      isStale: false,
    });
    await cluster.kill(2);
    expect(await firstState(address, ({ controller }) => controller === null)).toMatchObject({
      isStale: true,
    });
  });
});

describe('web console actions', () => {
  it('rejects forged, rebound, oversized and malformed requests', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const own = { 'x-highwater-control': '1' };
    const send = (
      headers: Record<string, string>,
      body = 'topic=a&partitions=1',
      method = 'POST',
    ) =>
      new Promise((resolve, reject) => {
        request(
          `http://${cluster.httpAddresses[0]}/api/actions/create-topic`,
          { method, headers },
          (response) => resolve(response.resume().statusCode),
        )
          .on('error', reject)
          .end(body);
      });
    expect(await send({})).toBe(403);
    expect(await send({ ...own, origin: 'http://evil.test' })).toBe(403);
    expect(await send({ ...own, 'sec-fetch-site': 'same-site' })).toBe(403);
    expect(await send({ ...own, host: 'evil.test', origin: 'http://evil.test' })).toBe(403);
    expect(await send(own, '', 'GET')).toBe(405);
    expect(await send(own, '', 'OPTIONS')).toBe(405);
    expect(await send(own, 'topic=a&partitions=-1')).toBe(400);
    expect(await send(own, `topic=a&partitions=1&x=${'x'.repeat(2 ** 20)}`)).toBe(400);
    expect(await send(own)).toBe(200);
  });
});
