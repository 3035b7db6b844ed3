/** Behaviours of Node's http2 that the shims work around. When a test here fails, its shim can go. */
import { once } from 'node:events';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, connect } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { RawClient } from './raw-client.ts';
import { endHeaders, frameTypes, h2Frame, headerBlock, preface } from './raw-frames.ts';

const MiB = 1024 * 1024;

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
  it('stops reading on Node 20 while a write is blocked, so that two such peers can deadlock', async () => {
    const { server, port } = await listen();
    const socket = connect({ port, host: '127.0.0.1', noDelay: true });
    onTestFinished(() => void socket.destroy());
    const wide = Buffer.from('7fff0000', 'hex');
    socket.write(
      Buffer.concat([
        preface,
        h2Frame({ type: frameTypes.settings }, Buffer.concat([Buffer.of(0, 4), wide])),
        h2Frame({ type: frameTypes.windowUpdate }, wide),
        h2Frame({ type: frameTypes.headers, flags: endHeaders, stream: 1 }, headerBlock('/a')),
      ]),
    );
    const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
    stream.respond();
    // More than the kernel's buffers hold.
    stream.write(Buffer.alloc(64 * MiB));
    await expect.poll(() => socket.readableLength).toBeGreaterThan(1_000);
    socket.write(h2Frame({ type: frameTypes.data, stream: 1 }, Buffer.from('request')));
    // By the end of a handshake on another connection, the server has polled this one too.
    await once(new RawClient(port).session, 'localSettings');
    // Node 24.24 keeps reading. The shim is needed until every supported version does.
    if (process.version.startsWith('v20.')) expect(stream.readableLength).toBe(0);
    socket.resume();
    expect(String(await once(stream, 'data'))).toBe('request');
  });

  it("reopens a connection's window for data that its paused streams have not read", async () => {
    const { server, port } = await listen();
    const streams: ServerHttp2Stream[] = [];
    server.on('stream', (stream) => streams.push(stream));
    const client = new RawClient(port);
    const windowBytes = 65_535;
    for (let count = 0; count < 8; count++) client.open('/a').write(Buffer.alloc(windowBytes));
    await expect
      .poll(() => streams.reduce((sum, stream) => sum + stream.readableLength, 0))
      .toBe(8 * windowBytes);
  });
});
