import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  createHttpServer,
  type HttpServer,
} from '../../../../broker/listeners/http/http-server.ts';
import { sendText } from '../../../../broker/listeners/http/responses.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { type LogLine, recordingLogger } from '../../../proto/link/link-world.ts';

/**
 * Larger than the socket buffers. Allocated once, since a blocked loop could time out new sockets.
 */
const large = Buffer.alloc(32 * 1024 * 1024);

const lines: LogLine[] = [];
const sockets: Socket[] = [];

describe('createHttpServer', () => {
  let server: HttpServer;
  let requestCount = 0;

  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    lines.length = 0;
    await server.close();
  });

  async function start(limits: {
    maxConnectionsPerAddress: number;
    idleTimeoutMs: number;
  }): Promise<number> {
    server = createHttpServer(recordingLogger(lines), { maxConnections: 10, ...limits });
    server.route('/large', (_request, response) => {
      requestCount++;
      response.once('close', () => requestCount--);
      response.end(large);
    });
    server.route('/healthz', (_request, response) => sendText(response, 200, 'ok'));
    return server.listen('127.0.0.1', 0);
  }

  function dial(port: number): Socket {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    sockets.push(socket);
    return socket;
  }

  /** True if a health check gets a response, false if its connection is closed first. */
  function isServed(port: number): Promise<boolean> {
    const socket = dial(port);
    socket.write('GET /healthz HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n');
    return new Promise((resolve) => {
      socket.once('data', () => resolve(true));
      socket.once('close', () => resolve(false));
    });
  }

  it('disconnects clients that do not read their responses', { tags: 'slow' }, async () => {
    const port = await start({ maxConnectionsPerAddress: 3, idleTimeoutMs: 1_000 });
    for (let index = 0; index < 3; index++)
      dial(port).write('GET /large HTTP/1.1\r\nhost: a\r\n\r\n');
    await expect.poll(() => requestCount).toBe(3);
    await expect.poll(() => requestCount).toBe(0);
  });

  it('closes idle connections to serve a probe from their address, and logs that once', async () => {
    const port = await start({ maxConnectionsPerAddress: 2, idleTimeoutMs: 10_000 });
    for (let index = 0; index < 6; index++) await once(dial(port), 'connect');
    expect(await isServed(port)).toBe(true);
    const rejections = lines.filter(({ event }) => event === 'http-connection-dropped');
    expect(rejections.map(({ fields }) => fields)).toEqual([
      { address: '127.0.0.1', reason: 'unauthenticated' },
    ]);
  });

  // One lookup per slash took 200 ms for such a path, which would make this test time out.
  it('routes a path with thousands of slashes quickly', { tags: 'slow' }, async () => {
    const port = await start({ maxConnectionsPerAddress: 3, idleTimeoutMs: 10_000 });
    server.route('/files/', (_request, response) => sendText(response, 200, 'a file'));
    server.route('/files/own/', (_request, response) => sendText(response, 200, 'an own file'));
    server.route('/', (_request, response) => sendText(response, 200, 'the page'));
    const textOf = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
    const slashes = '/'.repeat(16_000);
    for (let time = 0; time < 400; time++) expect(await textOf(`/files${slashes}`)).toBe('a file');
    expect(await textOf(`/files/own${slashes}`)).toBe('an own file');
    expect(await textOf(`/other${slashes}`)).toBe('not found\n');
  });
});

describe('HTTP pipelining', () => {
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
});
