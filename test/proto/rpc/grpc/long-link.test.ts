/** Flow control between a real server and stock clients that are far away. */
import { constants } from 'node:http2';
import type { Writable } from 'node:stream';
import { Client, type ClientOptions, credentials } from '@grpc/grpc-js';
import { describe, expect, it, onTestFinished } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import type { GrpcServerOptions } from '../../../../proto/rpc/grpc/server.ts';
import type { RpcStream } from '../../../../proto/runtime/rpc.ts';
import { longLink } from '../../../support/rpc/long-link.ts';
import { chat, echo } from '../raw-methods.ts';
import { text, timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';

const MiB = 1024 * 1024;
const message = Buffer.alloc(MiB / 2);
const same = (bytes: Buffer): Buffer => bytes;
const patiently = { timeout: 30_000 };

/** A server that discards requests. It reads only the first stream, until that is paused. */
async function distantServer(options: Partial<GrpcServerOptions> = {}) {
  const fixture = new GrpcFixture(options);
  onTestFinished(() => fixture.close());
  const streams: RpcStream<Buffer>[] = [];
  const received = { bytes: 0 };
  fixture.server.unary(echo, async () => text('ok'));
  fixture.server.stream(chat, (stream) => {
    if (streams.push(stream) > 1) stream.pause();
    return { onMessage: ({ length }) => void (received.bytes += length), onClose() {} };
  });
  await fixture.start();
  return { fixture, streams, received, link: await longLink(fixture.port) };
}

function stockClient(port: number, options: ClientOptions = {}): Client {
  const client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
    ...options,
  });
  onTestFinished(() => client.close());
  return client;
}

function writeForever(stream: Writable, bytes: Buffer): void {
  const write = (): void => {
    while (stream.write(bytes));
  };
  stream.on('error', () => undefined).on('drain', write);
  write();
}

describe('a stock grpc-js client far from the server', { tags: 'slow' }, () => {
  it('streams several initial windows per round trip', async () => {
    const { link } = await distantServer();
    writeForever(stockClient(link.port).makeBidiStreamRequest(chat.path, same, same), message);
    await expect.poll(() => link.peakBytes.up, patiently).toBeGreaterThan(4 * MiB);
  });

  it('sends several initial windows of unary calls per round trip', async () => {
    const { link } = await distantServer();
    const client = stockClient(link.port);
    let isRunning = true;
    onTestFinished(() => void (isRunning = false));
    const call = (): void =>
      void client.makeUnaryRequest(echo.path, same, same, message, () => isRunning && call());
    for (let calls = 0; calls < 32; calls++) call();
    await expect.poll(() => link.peakBytes.up, patiently).toBeGreaterThan(4 * MiB);
  });

  it('gets no larger window if its own is large, because the two could deadlock', async () => {
    const { link, received } = await distantServer();
    const client = stockClient(link.port, { 'grpc-node.flow_control_window': 16 * MiB });
    writeForever(client.makeBidiStreamRequest(chat.path, same, same), message);
    await expect.poll(() => received.bytes, patiently).toBeGreaterThan(6 * MiB);
    expect(link.peakBytes.up).toBeLessThan(1.5 * limits.rpcWindowBytes);
  });
});

describe('a client without credentials', { tags: 'slow' }, () => {
  it('gets no larger window, however much it sends with calls that are refused', async () => {
    const { link } = await distantServer({
      authenticate() {
        throw new HighwaterError('UNAUTHENTICATED', 'no credentials');
      },
    });
    const raw = new RawClient(link.port);
    onTestFinished(() => raw.close());
    const windows = new Set<number | undefined>();
    raw.session.on('remoteSettings', () =>
      windows.add(raw.session.remoteSettings.initialWindowSize),
    );
    const body = frame(Buffer.alloc(16_000));
    const call = async (): Promise<void> => {
      for (let calls = 0; calls < 6; calls++) await raw.call(echo.path, body);
    };
    await Promise.all(Array.from({ length: 64 }, call));
    expect([...windows]).toEqual([limits.rpcWindowBytes]);
  });
});

describe('a connector', { tags: 'slow' }, () => {
  it('measures the round trip to a server when it connects', async () => {
    const { fixture, link } = await distantServer();
    await fixture.channel(link.port).unary(echo, text('x'), { timeoutMs });
    expect(fixture.connector.roundTrips.msTo(`127.0.0.1:${link.port}`)).toBeGreaterThan(150);
  });
});

describe('a connection whose window has grown', { tags: 'slow' }, () => {
  async function grownConnection(maxReceiveBytes: number) {
    const server = await distantServer({ limits: { maxReceiveBytes } });
    const raw = new RawClient(server.link.port);
    onTestFinished(() => raw.close());
    const first = raw.open(chat.path);
    writeForever(first, frame(message));
    const window = () => raw.session.remoteSettings.initialWindowSize;
    await expect.poll(window, patiently).toBeGreaterThanOrEqual(4 * MiB);
    return { ...server, raw, first, window };
  }

  it('is charged for what a paused stream holds, and loses nothing', async () => {
    const { fixture, streams, received, raw } = await grownConnection(16 * MiB);
    const second = raw.open(chat.path);
    for (let count = 0; count < 16; count++) second.write(frame(message));
    second.end();
    await expect.poll(() => fixture.server.usage().heldBytes, patiently).toBeGreaterThan(2 * MiB);
    streams[0]?.cancel();
    const before = received.bytes;
    streams[1]?.resume();
    expect((await endOf(second)).grpcStatus).toBe('0');
    expect(received.bytes - before).toBe(16 * message.length);
    await expect.poll(() => fixture.server.usage().heldBytes).toBe(0);
  });

  it('loses its window when several paused streams fill it', async () => {
    const { raw, window } = await grownConnection(64 * MiB);
    for (let count = 0; count < 8; count++) writeForever(raw.open(chat.path), frame(message));
    await expect.poll(window, patiently).toBe(limits.rpcWindowBytes);
  });

  it('loses calls when their backlogs exceed the memory limit, while others are served', async () => {
    const maxReceiveBytes = 8 * MiB;
    const { fixture, raw } = await grownConnection(maxReceiveBytes);
    const hoarders = Array.from({ length: 6 }, () => raw.open(chat.path));
    const evicted = Promise.race(hoarders.map(endOf));
    for (const stream of hoarders) {
      const written = new Promise((sent) => stream.write(frame(Buffer.alloc(3.5 * MiB)), sent));
      await Promise.race([written, evicted]);
      expect(fixture.server.usage().heldBytes).toBeLessThanOrEqual(maxReceiveBytes);
    }
    expect((await evicted).rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    expect(String(await fixture.channel().unary(echo, text('x'), { timeoutMs }))).toBe('ok');
    await raw.close();
    await expect.poll(() => fixture.server.usage().heldBytes).toBe(0);
  });
});
