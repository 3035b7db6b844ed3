import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { afterEach, expect, it } from 'vitest';
import {
  createHttpServer,
  end,
  type HttpServer,
} from '../../../../broker/listeners/http/http-server.ts';
import { type LogLine, recordingLogger } from '../../../proto/link/link-world.ts';

/** More than sockets buffer. Made once: a loop that is busy with it would take who has only just come for silent. */
const large = Buffer.alloc(32 * 1024 * 1024);

const lines: LogLine[] = [];
const sockets: Socket[] = [];
let server: HttpServer;
let asked = 0;

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  lines.length = 0;
  await server.close();
});

async function start(bounds: {
  maxConnectionsPerAddress: number;
  silentMsMax: number;
}): Promise<number> {
  server = createHttpServer(recordingLogger(lines), { maxConnections: 10, ...bounds });
  server.route('/large', (_request, response) => {
    asked++;
    response.end(large);
  });
  server.route('/healthz', (_request, response) => end(response, 200, 'ok'));
  return server.listen('127.0.0.1', 0);
}

function dial(port: number): Socket {
  const socket = connect(port, '127.0.0.1').on('error', () => {});
  sockets.push(socket);
  return socket;
}

/** Whether a health check is answered, or closed at once. */
function isServed(port: number): Promise<boolean> {
  const socket = dial(port);
  socket.write('GET /healthz HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n');
  return new Promise((resolve) => {
    socket.once('data', () => resolve(true));
    socket.once('close', () => resolve(false));
  });
}

it('lets go who asks and does not read, so that others find a place', async () => {
  const port = await start({ maxConnectionsPerAddress: 3, silentMsMax: 1_000 });
  for (let index = 0; index < 3; index++)
    dial(port).write('GET /large HTTP/1.1\r\nhost: a\r\n\r\n');
  await expect.poll(() => asked, { timeout: 10_000 }).toBe(3);
  expect(await isServed(port)).toBe(false);
  await expect.poll(() => isServed(port), { timeout: 10_000 }).toBe(true);
});

it('closes connections of an address above its share, and names it once in the log', async () => {
  const port = await start({ maxConnectionsPerAddress: 2, silentMsMax: 10_000 });
  for (let index = 0; index < 2; index++) await once(dial(port), 'connect');
  for (let index = 0; index < 3; index++) await once(dial(port).resume(), 'close');
  const told = lines.filter(({ event }) => event === 'http-connection-refused');
  expect(told.map(({ fields }) => fields)).toEqual([{ address: '127.0.0.1', count: 3 }]);
});

// A look-up for each slash took a fifth of a second for such a path: these would outlast the test.
it('finds the route of a path of thousands of slashes as it finds any other', async () => {
  const port = await start({ maxConnectionsPerAddress: 3, silentMsMax: 10_000 });
  server.route('/files/', (_request, response) => end(response, 200, 'a file'));
  server.route('/files/own/', (_request, response) => end(response, 200, 'an own file'));
  server.route('/', (_request, response) => end(response, 200, 'the page'));
  const textOf = async (path: string) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  const slashes = '/'.repeat(16_000);
  for (let time = 0; time < 400; time++) expect(await textOf(`/files${slashes}`)).toBe('a file');
  expect(await textOf(`/files/own${slashes}`)).toBe('an own file');
  expect(await textOf(`/other${slashes}`)).toBe('nothing here\n');
});
