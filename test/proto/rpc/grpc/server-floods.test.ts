/** Floods of tiny messages on many streams (rules oversized-messages, stalled-clients and call-floods). */
import { once } from 'node:events';
import { constants } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { describe, expect, it, onTestFinished } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import type { GrpcServerOptions } from '../../../../proto/rpc/grpc/server.ts';
import type { StreamHandler } from '../../../../proto/runtime/rpc.ts';
import { chat, echo } from '../raw-methods.ts';
import { text, timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';
import { endHeaders, frameTypes, h2Frame, headerBlock, preface } from './raw-frames.ts';

const KiB = 1024;
const tiny = frame(Buffer.of(1));
const unfinished = frame(Buffer.alloc(0), 0, 1_000_000);
const flood = Buffer.concat(Array.from({ length: 2_000 }, () => tiny));

const pausesAtOnce: StreamHandler<Buffer, Buffer> = (stream) => ({
  onMessage: () => stream.pause(),
  onClose() {},
});

async function start(
  handler: StreamHandler<Buffer, Buffer>,
  options: Partial<GrpcServerOptions> = {},
) {
  const fixture = new GrpcFixture(options);
  onTestFinished(() => fixture.close());
  fixture.server.unary(echo, async (request) => request);
  fixture.server.stream(chat, handler);
  await fixture.start();
  const usage = () => fixture.server.usage();
  const expectOthersServed = async () =>
    expect(String(await fixture.channel().unary(echo, text('x'), { timeoutMs }))).toBe('x');
  return { port: fixture.port, usage, expectOthersServed };
}

/** Opens a stream, and sends `first` and then `count` frames of one byte. */
function sendBytewise(port: number, first: Buffer, count: number): Socket {
  const socket = connect(port, '127.0.0.1')
    .on('error', () => {})
    .resume();
  onTestFinished(() => void socket.destroy());
  const data = (bytes: Buffer) => h2Frame({ type: frameTypes.data, stream: 1 }, bytes);
  const headers = { type: frameTypes.headers, stream: 1, flags: endHeaders };
  const byte = data(Buffer.of(0));
  const rest = Buffer.alloc(count * byte.length, byte);
  const call = Buffer.concat([h2Frame(headers, headerBlock(chat.path)), data(first), rest]);
  // The preface goes alone, because a large opening would wait for a tick of its own.
  socket.once('data', () => socket.write(call)).write(preface);
  return socket;
}

describe('GrpcServer under a flood of connections', () => {
  it('survives those whose first frames end the session while more bytes are waiting', async () => {
    const { port, expectOthersServed } = await start(pausesAtOnce);
    const protocolError = Buffer.of(0, 0, 0, 0, 0, 0, 0, constants.NGHTTP2_PROTOCOL_ERROR);
    const goAway = h2Frame({ type: frameTypes.goaway, stream: 0 }, protocolError);
    const padding = Buffer.alloc(KiB);
    const sockets = Array.from({ length: 20 }, () =>
      connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {}),
    );
    // All are accepted before they write, so that their openings wait for each other.
    await expectOthersServed();
    const closed = sockets.map((socket) => new Promise((done) => socket.once('close', done)));
    for (const socket of sockets) socket.resume().write(Buffer.concat([preface, goAway, padding]));
    // The server reads those bytes in the meantime, so the next ones are another chunk.
    await setImmediate();
    await setImmediate();
    for (const socket of sockets) socket.write(padding);
    await Promise.all(closed);
    await expectOthersServed();
  });
});

describe('GrpcServer under a flood of tiny messages', () => {
  it('parses only a few messages ahead of the handler', async () => {
    const { port, usage } = await start(pausesAtOnce);
    const raw = new RawClient(port);
    const streams = 20;
    for (let count = 0; count < streams; count++) raw.open(chat.path).write(flood);
    const received = () => usage().heldBytes + usage().backlogBytes;
    await expect.poll(received).toBeGreaterThan(streams * (flood.length - 2 * tiny.length));
    expect(usage().heldBytes / tiny.length).toBeLessThanOrEqual(streams * 8);
    await raw.close();
    await expect.poll(received).toBe(0);
  });

  it('delivers all of them in order, compressed or not, before the end of the stream', async () => {
    const received: number[] = [];
    const { port, usage } = await start(() => ({
      onMessage: (message) => void received.push(Number(message.subarray(1))),
      onClose() {},
    }));
    const numbers = Array.from({ length: 5_000 }, (_, at) => at);
    const frames = numbers.map((at) =>
      at % 97 === 0 ? frame(gzipSync(`#${at}`), 1) : frame(text(`#${at}`)),
    );
    const raw = new RawClient(port);
    const end = await raw.call(chat.path, Buffer.concat(frames), { 'grpc-encoding': 'gzip' });
    expect(end.grpcStatus).toBe('0');
    expect(received).toEqual(numbers);
    await expect.poll(usage).toMatchObject({ heldBytes: 0, backlogBytes: 0, unreadBytes: 0 });
  });

  it('limits what all paused streams hold within their initial windows', async () => {
    const maxBacklogBytes = 100 * KiB;
    const { port, usage, expectOthersServed } = await start(pausesAtOnce, {
      limits: { maxBacklogBytes },
    });
    const raw = new RawClient(port);
    const streams = Array.from({ length: 20 }, () => raw.open(chat.path));
    for (const stream of streams) stream.write(flood);
    const { rstCode } = await Promise.race(streams.map(endOf));
    expect(rstCode).toBe(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    expect(usage().backlogBytes).toBeLessThanOrEqual(maxBacklogBytes);
    await expectOthersServed();
  });

  it.each([
    ['an unfinished message', unfinished],
    ['a paused stream', tiny],
  ])('counts the overhead of one-byte frames in %s', async (_, first) => {
    const { port, usage } = await start(pausesAtOnce);
    sendBytewise(port, first, 1_000);
    await expect.poll(() => usage().backlogBytes).toBeGreaterThan(100_000);
  });

  it('closes a connection that sends too many small frames in one tick', async () => {
    // With `soon` disabled, all frames fall into one tick.
    const clock = { ...realClock, now: () => 0, soon() {} };
    const { port, usage, expectOthersServed } = await start(pausesAtOnce, {
      clock,
      limits: { keepaliveMs: 3_600_000 },
    });
    const [{ total }] = limits.maxRpcSmallFramesPerTick;
    sendBytewise(port, unfinished, total - 100);
    await expect.poll(() => usage().heldBytes).toBe(unfinished.length + total - 100);
    const flooder = sendBytewise(port, unfinished, 2_000);
    await new Promise((resolve) => flooder.once('close', resolve));
    await expect.poll(usage).toMatchObject({ connections: 1, calls: 1 });
    await expectOthersServed();
  });

  it('limits the tiny responses that all open streams leave unread', async () => {
    const maxUnreadResponseBytes = 2_048 * KiB;
    const { port, usage, expectOthersServed } = await start(
      (stream) => ({ onMessage: (message) => void stream.send(message), onClose() {} }),
      { limits: { maxUnreadResponseBytes } },
    );
    const raw = new RawClient(port, { initialWindowSize: 0 });
    const streams = Array.from({ length: 5 }, () => raw.open(chat.path));
    for (const stream of streams) stream.write(flood);
    await Promise.race(streams.map((stream) => once(stream, 'error')));
    expect(usage().unreadBytes).toBeLessThanOrEqual(maxUnreadResponseBytes);
    await expectOthersServed();
    await raw.close();
    await expect.poll(() => usage().unreadBytes).toBe(0);
  });
});
