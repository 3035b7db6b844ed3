/** The front passes questions of pages on to nodes, and keeps nothing open for a page that has gone. */
import { once } from 'node:events';
import { createServer, get, request, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { startConsoleProxy } from '../../../../broker/testing/dev/console-proxy.ts';

async function listening() {
  const server = createServer();
  await new Promise<void>((listens) => server.listen(0, '127.0.0.1', listens));
  onTestFinished(() => void server.close());
  return { server, at: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

/** A front, and the one node behind it. */
async function frontOfOne() {
  const { server: node, at } = await listening();
  const control = {
    nodes: () => [{ id: 1, condition: 'running', offers: [] }] as const,
    http: () => at,
    act: () => Promise.resolve(),
  };
  const front = await startConsoleProxy(control, 0);
  onTestFinished(() => front.close());
  return { node, address: front.address };
}

it('a page that has gone before the node answered leaves no question behind', async () => {
  const { node, address } = await frontOfOne();
  const page = get(`${address}/api/records`);
  page.on('error', () => undefined);
  const [, answer] = (await once(node, 'request')) as [unknown, ServerResponse];
  page.destroy();
  // Sooner than the front gives a node up.
  await once(answer, 'close', { signal: AbortSignal.timeout(4_000) });
  expect(answer.destroyed).toBe(true);
});

it('streams that were asked for one behind the other all end with their connection', async () => {
  const { node, address } = await frontOfOne();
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

it('a question goes to a node, whatever address is written into it', async () => {
  const { node, address } = await frontOfOne();
  const other = await listening();
  node.on('request', ({ url }, response) => response.writeHead(200, { 'content-type': url }).end());
  other.server.on('request', (_request, response) => response.writeHead(418).end());
  const page = request(address, { path: `*@${other.at}/../api/records?topic=orders` }).end();
  expect(await once(page, 'response')).toMatchObject([
    { statusCode: 200, headers: { 'content-type': '/api/records?topic=orders' } },
  ]);
});

it('who asks for the head of the live feed gets it', async () => {
  const { node, address } = await frontOfOne();
  node.on('request', ({ method }, response) =>
    method === 'HEAD' ? response.end() : response.write('data: {}\n\n'),
  );
  const signal = AbortSignal.timeout(3_000);
  expect((await fetch(`${address}/api/live`, { method: 'HEAD', signal })).status).toBe(200);
});
