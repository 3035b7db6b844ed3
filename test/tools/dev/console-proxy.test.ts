import { once } from 'node:events';
import { createServer, get, request, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { startConsoleProxy } from '../../../tools/dev/console-proxy.ts';

async function listening() {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  return { server, at: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

/** Starts a proxy in front of one stub node. */
async function proxyWithStubNode() {
  const { server: node, at } = await listening();
  const control = {
    nodes: () => [{ id: 1, condition: 'running', actions: [] }] as const,
    http: () => at,
    act: () => Promise.resolve(),
  };
  const proxy = await startConsoleProxy(control, 0);
  onTestFinished(() => proxy.close());
  return { node, address: proxy.address };
}

describe('console proxy', () => {
  it('aborts the upstream request when the browser disconnects', async () => {
    const { node, address } = await proxyWithStubNode();
    const page = get(`${address}/api/records`);
    page.on('error', () => undefined);
    const [, response] = (await once(node, 'request')) as [unknown, ServerResponse];
    page.destroy();
    // This is shorter than the proxy's own timeout.
    await once(response, 'close', { signal: AbortSignal.timeout(4_000) });
    expect(response.destroyed).toBe(true);
  });

  it('closes all pipelined streams when their connection closes', async () => {
    const { node, address } = await proxyWithStubNode();
    const streams: ServerResponse[] = [];
    node.on('request', (_request, response) => {
      streams.push(response);
      response.write('data: {}\n\n');
    });
    const socket = connect(Number(new URL(address).port), '127.0.0.1');
    socket.write('GET /api/live HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(3));
    await once(socket, 'data');
    socket.destroy();
    await expect.poll(() => streams.every(({ destroyed }) => destroyed)).toBe(true);
  });

  it('forwards to the node even if the request target names another host', async () => {
    const { node, address } = await proxyWithStubNode();
    const other = await listening();
    node.on('request', ({ url }, response) =>
      response.writeHead(200, { 'content-type': url }).end(),
    );
    other.server.on('request', (_request, response) => response.writeHead(418).end());
    const page = request(address, { path: `*@${other.at}/../api/records?topic=orders` }).end();
    expect(await once(page, 'response')).toMatchObject([
      { statusCode: 200, headers: { 'content-type': '/api/records?topic=orders' } },
    ]);
  });

  it.each(['//', '//[/api/session', 'http://host:port/'])(
    'answers the malformed URL %s with 400',
    async (path) => {
      const { address } = await proxyWithStubNode();
      const page = request(address, { path }).end();
      expect(await once(page, 'response')).toMatchObject([{ statusCode: 400 }]);
    },
  );

  it('forwards HEAD /api/live as a HEAD request', async () => {
    const { node, address } = await proxyWithStubNode();
    node.on('request', ({ method }, response) =>
      method === 'HEAD' ? response.end() : response.write('data: {}\n\n'),
    );
    expect((await fetch(`${address}/api/live`, { method: 'HEAD' })).status).toBe(200);
  });
});
