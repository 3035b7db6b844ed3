/** Requests that follow each other on one connection, without waiting for an answer. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  createHttpServer,
  end,
  type HttpServer,
} from '../../../../broker/listeners/http/http-server.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';

let server: HttpServer;
let port: number;

beforeEach(async () => {
  server = createHttpServer(silentLogger);
  port = await server.listen('127.0.0.1', 0);
});
afterEach(() => server.close());

function asking(path: string, connection = 'keep-alive'): string {
  return `GET ${path} HTTP/1.1\r\nhost: a\r\nconnection: ${connection}\r\n\r\n`;
}

it('are answered in their order', async () => {
  server.route('/echo', async (request, response) => {
    await new Promise(setImmediate);
    end(response, 200, `<${request.url}>`);
  });
  const socket = connect(port, '127.0.0.1');
  socket.write(asking('/echo?1') + asking('/echo?2') + asking('/echo?3', 'close'));
  expect((await text(socket)).match(/<.*>/g)).toEqual(['</echo?1>', '</echo?2>', '</echo?3>']);
});

it('cost the work and the memory of one, and a flood of them its connection', async () => {
  let begun = 0;
  server.route('/slow', () => void begun++);
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  const closed = new Promise((resolve) => socket.resume().once('close', resolve));
  await once(socket, 'connect');
  socket.write(asking('/slow').repeat(1_000));
  await expect.poll(() => begun).toBeGreaterThan(0);
  expect(begun).toBe(1);
  await closed;
});
