/** Behaviours of Node's http2 that the shims work around. When a test here fails, its shim can go. */
import { once } from 'node:events';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { RawClient } from './raw-client.ts';

async function listen() {
  const server = createServer({ maxSessionMemory: 1_000 });
  server.on('session', (session) => onTestFinished(() => session.destroy()));
  server.on('stream', (stream) => stream.on('error', () => undefined));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const { port } = server.address() as AddressInfo;
  return { server, port };
}

describe("Node's http2", () => {
  it("reopens a connection's window for data that its paused streams have not read", async () => {
    const { server, port } = await listen();
    const streams: ServerHttp2Stream[] = [];
    server.on('stream', (stream: ServerHttp2Stream) => streams.push(stream));
    const client = new RawClient(port);
    const windowBytes = 65_535;
    for (let count = 0; count < 8; count++) client.open('/a').write(Buffer.alloc(windowBytes));
    await expect
      .poll(() => streams.reduce((sum, stream) => sum + stream.readableLength, 0))
      .toBe(8 * windowBytes);
  });
});
