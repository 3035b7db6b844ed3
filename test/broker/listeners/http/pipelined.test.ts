import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  createHttpServer,
  type HttpServer,
} from '../../../../broker/listeners/http/http-server.ts';
import { sendText } from '../../../../broker/listeners/http/responses.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';

let server: HttpServer;
let port: number;

beforeEach(async () => {
  server = createHttpServer(silentLogger);
  port = await server.listen('127.0.0.1', 0);
});
afterEach(() => server.close());

function rawRequest(path: string, connection = 'keep-alive'): string {
  return `GET ${path} HTTP/1.1\r\nhost: a\r\nconnection: ${connection}\r\n\r\n`;
}

it('responds in request order', async () => {
  server.route('/echo', async (request, response) => {
    await new Promise(setImmediate);
    sendText(response, 200, `<${request.url}>`);
  });
  const socket = connect(port, '127.0.0.1');
  socket.write(rawRequest('/echo?1') + rawRequest('/echo?2') + rawRequest('/echo?3', 'close'));
  expect((await text(socket)).match(/<.*>/g)).toEqual(['</echo?1>', '</echo?2>', '</echo?3>']);
});

it('handles one request at a time and closes a connection that floods it', async () => {
  let begun = 0;
  server.route('/slow', () => void begun++);
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  const closed = new Promise((resolve) => socket.resume().once('close', resolve));
  await once(socket, 'connect');
  socket.write(rawRequest('/slow').repeat(1_000));
  await expect.poll(() => begun).toBeGreaterThan(0);
  expect(begun).toBe(1);
  await closed;
});
