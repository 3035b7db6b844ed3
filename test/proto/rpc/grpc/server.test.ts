import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { constants } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { deflateSync, gzipSync } from 'node:zlib';
import { afterEach, describe, expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import type { GrpcServerLimits } from '../../../../proto/rpc/grpc/server.ts';
import type { RpcStream } from '../../../../proto/runtime/rpc.ts';
import { type LogLine, recordingLogger } from '../../link/link-world.ts';
import { chat, echo } from '../raw-methods.ts';
import { describeRpc } from '../rpc.conformance.ts';
import { openChat, text, timeoutMs } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';
import { preface } from './raw-frames.ts';

describeRpc('gRPC', () => new GrpcFixture());

const MiB = 1024 * 1024;
/** Effectively off, because a keepalive timeout would clean up leaks and hide them. */
const keepaliveMs = 600_000;

describe('GrpcServer limits', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  async function start(overrides: GrpcServerLimits): Promise<void> {
    fixture = new GrpcFixture({ limits: overrides });
    fixture.server.unary(echo, async (request) => request);
    fixture.server.stream(chat, (stream) => {
      stream.pause();
      return { onMessage() {}, onClose() {} };
    });
    await fixture.start();
  }

  it('closes connections over the total limit and keeps serving the others', async () => {
    await start({ maxConnections: 2 });
    const channel = fixture.channel();
    await channel.unary(echo, text('first'), { timeoutMs });
    const second = await dial(fixture.port);
    const third = await dial(fixture.port);
    const closed = once(second, 'close');
    const fourth = await dial(fixture.port);
    await closed;
    expect((await channel.unary(echo, text('on'), { timeoutMs })).toString()).toBe('on');
    for (const socket of [third, fourth]) socket.destroy();
  });

  it('refuses calls on connections over the per-address limit', async () => {
    await start({ maxConnectionsPerAddress: 1 });
    await fixture.channel().unary(echo, text('first'), { timeoutMs });
    await expect(
      fixture.channel().unary(echo, text('second'), { timeoutMs }),
    ).rejects.toMatchObject({ code: 'OVERLOADED', outcome: 'not-written' });
  });

  it('advertises and enforces the per-connection stream limit', async () => {
    await start({ maxStreamsPerConnection: 3 });
    const raw = new RawClient(fixture.port);
    const [settings] = (await once(raw.session, 'remoteSettings')) as [
      { maxConcurrentStreams: number },
    ];
    expect(settings.maxConcurrentStreams).toBe(3);
    const streams = Array.from({ length: 5 }, () => raw.open(chat.path));
    await Promise.all(streams.slice(0, 3).map((stream) => once(stream, 'response')));
    expect(fixture.server.usage().calls).toBe(3);
    await raw.close();
  });

  it('evicts a call when partial requests exceed the memory limit', async () => {
    await start({ maxReceiveBytes: 2 * MiB, keepaliveMs });
    const raw = new RawClient(fixture.port);
    const streams = [1, 2, 3, 4].map(() => raw.open(echo.path));
    const ends = streams.map((stream) => endOf(stream));
    for (const stream of streams) stream.write(frame(Buffer.alloc(800_000), 0, 8 * MiB));
    const first = await Promise.race(ends);
    expect(first.grpcStatus).toBe('8');
    expect(fixture.server.usage().heldBytes).toBeLessThanOrEqual(2 * MiB + 64 * 1024);
    await raw.close();
    await expect.poll(() => fixture.server.usage().heldBytes).toBe(0);
  });

  it('keeps serving other clients while one holds many incomplete requests open', async () => {
    const lines: LogLine[] = [];
    fixture = new GrpcFixture({
      limits: { maxReceiveBytes: 1 * MiB },
      logger: recordingLogger(lines),
    });
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
    const raw = new RawClient(fixture.port);
    for (let index = 0; index < 20; index++)
      raw.open(echo.path).write(frame(Buffer.alloc(50_000), 0, 8 * MiB));
    await expect.poll(() => fixture.server.usage().heldBytes).toBeGreaterThan(990_000);
    const request = Buffer.alloc(200_000);
    for (let index = 0; index < 5; index++)
      expect((await fixture.channel().unary(echo, request, { timeoutMs })).length).toBe(200_000);
    const logged = lines.filter(({ event }) => event === 'rpc-call-evicted');
    expect(logged).toHaveLength(1);
    expect(logged[0]?.fields['remote']).toContain('127.0.0.1:');
    await raw.close();
  });

  it('frees the memory counted for a delivered message, whatever its compressed size', async () => {
    fixture = new GrpcFixture();
    let delivered = 0;
    fixture.server.stream(chat, () => ({ onMessage: () => void delivered++, onClose() {} }));
    await fixture.start();
    const raw = new RawClient(fixture.port);
    const stream = raw.open(chat.path, { 'grpc-encoding': 'gzip' });
    const longer = frame(gzipSync(text('no shorter for it')), 1);
    for (let index = 0; index < 100; index++) stream.write(longer);
    await expect.poll(() => delivered).toBe(100);
    expect(fixture.server.usage().heldBytes).toBe(0);
    // A partial message that follows a highly compressed one must still be counted.
    stream.write(Buffer.concat([frame(gzipSync(Buffer.alloc(9_000)), 1), longer.subarray(0, 9)]));
    await expect.poll(() => delivered).toBe(101);
    expect(fixture.server.usage().heldBytes).toBe(9);
    await raw.close();
  });

  it('closes a connection that never sends a byte', async () => {
    await start({ handshakeMs: 50 });
    const silent = connect(fixture.port, '127.0.0.1');
    silent.on('error', () => {});
    silent.resume();
    await once(silent, 'close');
  });

  it('applies the configured connection and stream windows', async () => {
    await start({});
    await fixture.channel().unary(echo, text('x'), { timeoutMs });
    expect(fixture.server.usage().windows).toEqual([limits.rpcWindowBytes]);
    const raw = new RawClient(fixture.port);
    const [settings] = (await once(raw.session, 'remoteSettings')) as [
      { initialWindowSize: number },
    ];
    expect(settings.initialWindowSize).toBe(limits.rpcWindowBytes);
    await raw.close();
  });
});

describe('GrpcServer with a client that does not read', () => {
  it('resets its calls when unread responses exceed the limit, and serves others', async () => {
    const fixture = new GrpcFixture({ limits: { maxUnreadResponseBytes: 2 * MiB, keepaliveMs } });
    fixture.server.unary(echo, async () => Buffer.alloc(500_000));
    await fixture.start();
    const raw = new RawClient(fixture.port, { initialWindowSize: 0 });
    await once(raw.session, 'remoteSettings');
    const ends = Array.from({ length: 10 }, () => raw.call(echo.path, frame(text('x'))));
    const { rstCode } = await Promise.race(ends);
    expect(rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    await expect
      .poll(() => fixture.server.usage())
      .toMatchObject({ calls: 0, unreadBytes: 2_000_000 });
    for (let index = 0; index < 5; index++)
      expect((await fixture.channel().unary(echo, text('x'), { timeoutMs })).length).toBe(500_000);
    await raw.close();
    await expect.poll(() => fixture.server.usage().unreadBytes).toBe(0);
    await fixture.close();
  });

  it('counts the unsent messages of cancelled streams against the limit on unread responses', async () => {
    const fixture = new GrpcFixture({ limits: { maxUnreadResponseBytes: 2 * MiB, keepaliveMs } });
    fixture.server.stream(chat, (stream) => {
      stream.send(Buffer.alloc(500_000));
      return { onMessage() {}, onEnd: () => stream.cancel(), onClose() {} };
    });
    await fixture.start();
    const raw = new RawClient(fixture.port, { initialWindowSize: 0 });
    await once(raw.session, 'remoteSettings');
    const ends = Array.from({ length: 10 }, () => raw.call(chat.path, frame(text('x'))));
    expect((await Promise.race(ends)).rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    await expect.poll(() => Math.round(fixture.server.usage().unreadBytes / 500_000)).toBe(4);
    await raw.close();
    await expect.poll(() => fixture.server.usage().unreadBytes).toBe(0);
    await fixture.close();
  });

  it('applies backpressure at the send buffer limit and serves others', async () => {
    const fixture = new GrpcFixture();
    const message = Buffer.alloc(64 * 1024, 1);
    let sentBytes = 0;
    fixture.server.unary(echo, async (request) => request);
    fixture.server.stream(chat, (stream) => {
      const fill = () => {
        do sentBytes += message.length;
        while (stream.send(message));
      };
      fill();
      return { onMessage() {}, onDrain: fill, onClose() {} };
    });
    await fixture.start();
    const raw = new RawClient(fixture.port);
    const slow = raw.open(chat.path);
    slow.pause();
    await once(slow, 'response');
    for (let index = 0; index < 20; index++) {
      await fixture.channel().unary(echo, text('served'), { timeoutMs });
    }
    // The client also accepts one flow-control window, 64 KiB by default, without reading.
    expect(sentBytes).toBeLessThanOrEqual(limits.maxRpcStreamBufferBytes + 1 * MiB);
    await raw.close();
    await fixture.close();
  });
});

describe('gRPC connection saturated in both directions', () => {
  it('transfers 64 MiB each way without deadlock', { tags: 'slow' }, async () => {
    const fixture = new GrpcFixture();
    const { client, stream, probe, server } = await openChat(fixture);
    const message = Buffer.alloc(256 * 1024, 3);
    const total = 64 * MiB;
    const createPump = (to: typeof stream) => {
      let sent = 0;
      return () => {
        while (sent < total) {
          sent += message.length;
          if (!to.send(message)) return;
        }
      };
    };
    const [up, down] = [createPump(stream), createPump(server.stream)];
    client.react = (received) => received ?? up();
    probe.react = (received) => received ?? down();
    up();
    down();
    await Promise.all([
      client.until(() => client.receivedBytes >= total),
      probe.until(() => probe.receivedBytes >= total),
    ]);
    expect([client.receivedBytes, probe.receivedBytes]).toEqual([total, total]);
    await fixture.close();
  });
});

describe('gRPC connection paused at both ends', () => {
  it('buffers 16 MiB each way and delivers it all after resuming', async () => {
    const fixture = new GrpcFixture();
    const message = Buffer.alloc(256 * 1024, 5);
    const streams = Math.ceil((16 * MiB) / limits.maxRpcStreamBufferBytes) + 1;
    const serverEnds: StreamEnd[] = [];
    fixture.server.stream(chat, (stream) => {
      const probe = new StreamProbe();
      serverEnds.push({ stream, probe });
      stream.pause();
      return probe;
    });
    await fixture.start();
    const channel = fixture.channel();
    const clientEnds = Array.from({ length: streams }, (): StreamEnd => {
      const probe = new StreamProbe();
      const stream = channel.stream(chat, probe);
      stream.pause();
      return { stream, probe };
    });
    // Send one message per stream so that the server sees them all, then fill the buffers.
    for (const { stream } of clientEnds) stream.send(message);
    await expect.poll(() => serverEnds.length).toBe(streams);
    expect(fixture.server.usage().connections).toBe(1);
    const fill = ({ stream }: StreamEnd): number => {
      let bytes = message.length;
      while (stream.send(message)) bytes += message.length;
      return bytes;
    };
    const up = clientEnds.reduce((sum, end) => sum + fill(end) + message.length, 0);
    const down = serverEnds.reduce((sum, end) => sum + fill(end), 0);
    expect(Math.min(up, down)).toBeGreaterThanOrEqual(16 * MiB);
    await new Promise((resolve) => setImmediate(resolve));
    const read = (ends: readonly StreamEnd[]) =>
      ends.reduce((n, { probe }) => n + probe.receivedBytes, 0);
    expect(read(clientEnds) + read(serverEnds)).toBeLessThanOrEqual(2 * streams * message.length);

    for (const { stream } of [...clientEnds, ...serverEnds]) stream.resume();
    await expect.poll(() => [read(serverEnds), read(clientEnds)]).toEqual([up, down]);
    await fixture.close();
  });
});

/** One end of a stream and what it has received. */
interface StreamEnd {
  readonly stream: RpcStream<Buffer>;
  readonly probe: StreamProbe;
}

async function dial(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {});
  socket.resume();
  await once(socket, 'connect');
  return socket;
}

describe('GrpcServer request memory', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  it('decompresses only a few messages at a time', { tags: 'slow' }, async () => {
    const body = frame(gzipSync(Buffer.alloc(4 * MiB)), 1);
    const before = process.memoryUsage().arrayBuffers;
    let atFirst: number | undefined;
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async () => {
      atFirst ??= process.memoryUsage().arrayBuffers;
      return Buffer.alloc(0);
    });
    await fixture.start();
    const raw = new RawClient(fixture.port);
    const calls = Array.from({ length: 32 }, () =>
      raw.call(echo.path, body, { 'grpc-encoding': 'gzip' }),
    );
    expect(new Set((await Promise.all(calls)).map((end) => end.grpcStatus))).toEqual(new Set('0'));
    expect(atFirst).toBeLessThan(before + 48 * MiB);
    await raw.close();
  });

  it.each([
    ['identity', frame(Buffer.alloc(MiB))],
    ['gzip', frame(gzipSync(Buffer.alloc(MiB)), 1)],
    ['deflate', frame(deflateSync(Buffer.alloc(MiB)), 1)],
  ])('includes a complete %s request until the client half-closes', async (encoding, body) => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
    const raw = new RawClient(fixture.port);
    const call = raw.open(echo.path, { 'grpc-encoding': encoding });
    const ended = endOf(call);
    await new Promise((sent) => call.write(body, sent));
    // This call queues behind the first, both on the connection and for decompression.
    await raw.call(echo.path, body, { 'grpc-encoding': encoding });
    await expect.poll(() => fixture.server.usage().heldBytes).toBe(MiB);
    call.end();
    expect((await ended).bytes.equals(frame(Buffer.alloc(MiB)))).toBe(true);
    expect(fixture.server.usage().heldBytes).toBe(0);
    await raw.close();
  });

  it.each([echo.path, chat.path])(
    "closes a %s call with a partial message at the client's deadline",
    async (path) => {
      fixture = new GrpcFixture();
      fixture.server.unary(echo, async (request) => request);
      fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
      await fixture.start();
      const raw = new RawClient(fixture.port);
      const call = raw.open(path, { 'grpc-timeout': '100m' });
      call.write(frame(Buffer.alloc(100), 0, MiB));
      // grpc-js frees the partial message only when the stream closes.
      expect((await endOf(call)).grpcStatus).toBe('4');
      await raw.close();
    },
  );
});

/** More than the kernel's socket buffers can hold. */
const responseBytes = 15 * 1024 * 1024;

describe('GrpcServer keepalive', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  it('closes the connection of a vanished client even with unsent data', {
    tags: 'slow',
  }, async () => {
    const connector = new GrpcConnector({ clock: realClock, windowBytes: 2 * responseBytes });
    fixture = new GrpcFixture({ limits: { keepaliveMs: 500, keepaliveTimeoutMs: 500 } }, connector);
    const received = Promise.withResolvers<void>();
    fixture.server.unary(echo, () => {
      fixture.forgetConnections();
      received.resolve();
      return Promise.resolve(Buffer.alloc(responseBytes));
    });
    const channel = await fixture.start();
    channel.unary(echo, text('all of it'), { timeoutMs }).catch(() => undefined);
    await received.promise;
    expect(fixture.server.usage().connections).toBe(1);
    await expect.poll(() => fixture.server.usage().connections).toBe(0);
  });
});

describe('GrpcServer.stop', () => {
  it('destroys the socket of a client that never closes its side', { tags: 'slow' }, async () => {
    const { server } = new GrpcFixture();
    const port = await server.listen('127.0.0.1', 0);
    const accepted: Socket[] = [];
    const note = (message: unknown): void => {
      const { socket } = message as { readonly socket: Socket };
      if (socket.localPort === port) accepted.push(socket);
    };
    subscribe('net.server.socket', note);
    const client = connect({ host: '127.0.0.1', port, allowHalfOpen: true });
    client.write(preface);
    client.on('error', () => undefined);
    await once(client, 'data');
    unsubscribe('net.server.socket', note);
    await server.stop(0);
    expect(accepted.map(({ destroyed }) => destroyed)).toEqual([true]);
    client.destroy();
  });
});
