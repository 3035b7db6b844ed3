/** Malformed and hostile input at the gRPC and HTTP/2 layers (see docs/reference/bad-input.md). */
import { once } from 'node:events';
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { seededRandom } from '../../../faults/fuzz/random.ts';
import { chat, echo } from '../raw-methods.ts';
import { text, timeoutMs } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';
import { endHeaders, frameTypes, h2Frame, headerBlock, preface, sendFrames } from './raw-frames.ts';

describe('GrpcServer with malformed calls', () => {
  let fixture: GrpcFixture;
  let raw: RawClient;

  beforeEach(async () => {
    fixture = new GrpcFixture({ limits: { maxUnaryTimeoutMs: 3_000 } });
    fixture.server.unary(echo, async (request) => request);
    fixture.server.stream(chat, (stream) => ({
      onMessage: (message) => stream.send(message),
      onClose() {},
    }));
    await fixture.start();
    raw = new RawClient(fixture.port);
  });

  /** After each attack, another client must still be served and nothing may be leaked. */
  afterEach(async () => {
    const response = await fixture.channel().unary(echo, text('still here'), { timeoutMs });
    expect(response.toString()).toBe('still here');
    await raw.close();
    await fixture.close();
    expect(fixture.server.usage()).toMatchObject({ calls: 0, heldBytes: 0 });
  });

  it('rejects an oversized length prefix before buffering the message', async () => {
    const end = await raw.call(echo.path, frame(text('x'), 0, 0xffff_ffff));
    expect(end.grpcStatus).toBe('8');
    expect(fixture.server.usage().heldBytes).toBe(0);
  });

  it('stops decompressing a message at the size limit', { tags: 'slow' }, async () => {
    // Use a server without the short deadline, which could expire first on a busy machine.
    const defaultFixture = new GrpcFixture();
    defaultFixture.server.unary(echo, async (request) => request);
    await defaultFixture.start();
    const sender = new RawClient(defaultFixture.port);
    const bomb = gzipSync(Buffer.alloc(64 * 1024 * 1024));
    const end = await sender.call(echo.path, frame(bomb, 1), { 'grpc-encoding': 'gzip' });
    expect(end.grpcStatus).toBe('8');
    await sender.close();
    await defaultFixture.close();
  });

  it('rejects invalid gzip data', async () => {
    const whole = gzipSync(Buffer.from('some text'));
    for (const body of [text('garbage'), whole.subarray(0, whole.length - 4)]) {
      const end = await raw.call(echo.path, frame(body, 1), { 'grpc-encoding': 'gzip' });
      expect(end.grpcStatus).toBe('13');
    }
  });

  it('treats a message as uncompressed if its flag is unknown or no encoding is set', async () => {
    for (const flag of [1, 7]) {
      const end = await raw.call(echo.path, frame(text('plain'), flag));
      expect([end.grpcStatus, end.bytes.subarray(5).toString()]).toEqual(['0', 'plain']);
    }
  });

  it('rejects a unary call with zero, two or incomplete messages', async () => {
    const none = await raw.call(echo.path, Buffer.alloc(0));
    const two = await raw.call(echo.path, Buffer.concat([frame(text('a')), frame(text('b'))]));
    const half = await raw.call(echo.path, frame(text('abc'), 0, 100));
    expect([none.grpcStatus, two.grpcStatus, half.grpcStatus]).toEqual(['3', '3', '3']);
  });

  it('times out a request that is never completed', { tags: 'slow' }, async () => {
    const stream = raw.open(echo.path);
    const ended = endOf(stream);
    stream.write(frame(text('abc'), 0, 1_000_000));
    expect((await ended).grpcStatus).toBe('4');
  });

  it('enforces the server deadline when the client asks for a longer one', {
    tags: 'slow',
  }, async () => {
    const stream = raw.open(echo.path, { 'grpc-timeout': '3H' });
    expect((await endOf(stream)).grpcStatus).toBe('4');
  });

  it.each(['27000H', '43200M', '2147484S'])(
    'treats grpc-timeout %s, which overflows a timer, as no timeout',
    async (timeout) => {
      const stream = raw.open(chat.path, { 'grpc-timeout': timeout });
      const ended = endOf(stream);
      for (let round = 0; round < 20 && !stream.closed; round++) {
        stream.write(frame(text('x')));
        await Promise.race([once(stream, 'data'), ended]);
      }
      stream.end();
      expect((await ended).grpcStatus).toBe('0');
    },
  );

  it('survives a rapid-reset attack', { tags: 'slow' }, async () => {
    for (let index = 0; index < 3_000 && !raw.session.destroyed; index++) {
      raw.open(echo.path).close(8);
      if (index % 100 === 99) await new Promise((resolve) => setImmediate(resolve));
    }
  });

  it('rejects an invalid content type, path or timeout', async () => {
    const html = await raw.call(echo.path, text('{}'), { 'content-type': 'text/html' });
    expect(html.httpStatus).toBe(415);
    for (const path of ['/__proto__', '/../etc/passwd', '/test.v1.Raw/', '/a/b/c', '/toString']) {
      expect((await raw.call(path, frame(text('x')))).grpcStatus).toBe('12');
    }
    const timeout = await raw.call(echo.path, frame(text('x')), { 'grpc-timeout': 'banana' });
    expect(timeout.grpcStatus).toBe('13');
  });

  it('survives huge headers and invalid base64 in binary headers', async () => {
    const large = await raw.call(echo.path, frame(text('x')), { 'x-large': 'a'.repeat(40_000) });
    expect(large.grpcStatus).toBe('0');
    const garbage = await raw.call(echo.path, frame(text('x')), { 'x-odd-bin': '!!!' });
    expect(garbage.grpcStatus).toBe('0');
    const tooLarge = new RawClient(fixture.port);
    const refused = await tooLarge.call(echo.path, frame(text('x')), { x: 'a'.repeat(300_000) });
    expect(refused.grpcStatus).toBeUndefined();
    await tooLarge.close();
  });

  it('rejects undecodable unary and stream messages with INVALID_ARGUMENT', async () => {
    const unary = await raw.call(echo.path, frame(Buffer.from([0xff])));
    const stream = await raw.call(chat.path, frame(Buffer.from([0xff])));
    expect([unary.grpcStatus, stream.grpcStatus]).toEqual(['3', '3']);
  });

  it('survives random bytes sent to the health service and to streams', {
    tags: 'slow',
  }, async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom('/grpc.health.v1.Health/Check', '/grpc.health.v1.Health/Watch', chat.path),
        fc.uint8Array({ maxLength: 40 }),
        async (path, garbage) => {
          const stream = raw.open(path);
          const ended = endOf(stream);
          stream.write(frame(Buffer.from(garbage)));
          stream.end();
          // A health watch stays open until the server stops or the client cancels.
          if (path.endsWith('Watch')) setImmediate(() => stream.close(8));
          const { grpcStatus } = await ended;
          expect([undefined, '0', '3', '5']).toContain(grpcStatus);
        },
      ),
      { numRuns: 60 },
    );
  });

  it('closes connections that send HTTP/1 or garbage', async () => {
    for (const bytes of ['GET / HTTP/1.1\r\nHost: x\r\n\r\n', '\u0000\u0001\u0002'.repeat(100)]) {
      const socket = connect(fixture.port, '127.0.0.1');
      socket.on('error', () => {});
      socket.resume();
      socket.write(bytes);
      await once(socket, 'close');
    }
  });

  it('releases a stream that is reset in the middle of a message', async () => {
    const stream = raw.open(chat.path);
    await once(stream, 'response');
    stream.write(frame(Buffer.alloc(1000), 0, 500_000));
    await new Promise((resolve) => setImmediate(resolve));
    stream.close(8);
    await endOf(stream);
  });

  it('keeps serving other streams while one client does not read', async () => {
    const slow = raw.open(chat.path);
    slow.pause();
    slow.write(frame(Buffer.alloc(900_000, 1)));
    slow.write(frame(Buffer.alloc(900_000, 1)));
    const probe = new StreamProbe();
    const stream = fixture.channel().stream(chat, probe);
    for (let index = 0; index < 50; index++) stream.send(text(String(index)));
    await probe.until(() => probe.received.length === 50);
    stream.end();
    expect(await probe.closed).toBeUndefined();
  });
});

const empty = Buffer.alloc(0);

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function repeated(count: number, frame: Buffer): Buffer[] {
  return Array.from({ length: count }, () => frame);
}

const request = { type: frameTypes.headers, stream: 1 };
const call = h2Frame({ ...request, flags: endHeaders }, headerBlock(chat.path));
const largeWindow = h2Frame({ type: frameTypes.windowUpdate }, uint32(2 ** 31 - 1));
const literal = Buffer.concat([Buffer.of(0, 1), Buffer.from('a'), Buffer.of(1), Buffer.from('b')]);

describe('GrpcServer with invalid HTTP/2 frames', () => {
  let fixture: GrpcFixture;
  let witness: RpcChannel;

  beforeEach(async () => {
    // After some errors, nghttp2 sends GOAWAY and stops reading. The keepalive then closes the
    // socket.
    fixture = new GrpcFixture({ limits: { keepaliveMs: 100, keepaliveTimeoutMs: 2_000 } });
    fixture.server.unary(echo, async (message) => message);
    fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
    await fixture.start();
    witness = fixture.channel();
    await witness.unary(echo, text('before'), { timeoutMs });
  });

  /** An existing connection must still work, and the attacker's resources must be freed. */
  afterEach(async () => {
    const response = await witness.unary(echo, text('unharmed'), { timeoutMs });
    expect(response.toString()).toBe('unharmed');
    await expect.poll(() => fixture.server.usage()).toMatchObject({ connections: 1, calls: 0 });
    expect(fixture.server.usage().heldBytes).toBe(0);
    await fixture.close();
  });

  it.each<[string, readonly Buffer[]]>([
    [
      'endless CONTINUATION frames',
      [
        h2Frame(request, headerBlock(chat.path)),
        ...repeated(20_000, h2Frame({ type: frameTypes.continuation, stream: 1 }, literal)),
      ],
    ],
    [
      'endless empty CONTINUATION frames',
      [
        h2Frame(request, headerBlock(chat.path)),
        ...repeated(20_000, h2Frame({ type: frameTypes.continuation, stream: 1 }, empty)),
      ],
    ],
    [
      'CONTINUATION without HEADERS',
      [h2Frame({ type: frameTypes.continuation, stream: 1 }, literal)],
    ],
    ['a window overflow', [largeWindow, largeWindow]],
    ['a zero WINDOW_UPDATE', [h2Frame({ type: frameTypes.windowUpdate }, uint32(0))]],
    [
      'WINDOW_UPDATE for an unopened stream',
      [h2Frame({ type: frameTypes.windowUpdate, stream: 99 }, uint32(1))],
    ],
    ['invalid HPACK data', [h2Frame({ ...request, flags: endHeaders }, Buffer.alloc(50, 0xff))]],
    ['an oversized frame', [h2Frame({ type: frameTypes.data }, empty, 0xffffff)]],
    ['DATA on stream 0', [h2Frame({ type: frameTypes.data }, Buffer.of(1))]],
    ['truncated SETTINGS', [h2Frame({ type: frameTypes.settings }, Buffer.of(0, 1, 0))]],
    [
      'RST_STREAM for an unopened stream',
      [h2Frame({ type: frameTypes.rstStream, stream: 7 }, uint32(8))],
    ],
  ])('closes the connection after %s', { tags: 'slow' }, async (_what, frames) => {
    await sendFrames(fixture.port, frames);
  });

  it('closes the connection after a window overflow with a call open', async () => {
    await sendFrames(fixture.port, [call, largeWindow, largeWindow]);
  });

  it('survives a call to an unknown method that is reset in the first packet', async () => {
    const socket = connect(fixture.port, '127.0.0.1').resume();
    socket.end(
      Buffer.concat([
        preface,
        h2Frame({ ...request, flags: endHeaders }, headerBlock('/unknown')),
        h2Frame({ type: frameTypes.rstStream, stream: 1 }, uint32(8)),
      ]),
    );
    await once(socket, 'close');
  });

  it('survives random frames', { tags: 'slow' }, async () => {
    const random = seededRandom(Number(process.env['FUZZ_SEED'] ?? 1));
    const attacks = Array.from({ length: 60 }, () => {
      const frames = Array.from({ length: 1 + random.below(20) }, () =>
        h2Frame(
          { type: random.below(11), flags: random.below(256), stream: random.below(6) },
          Buffer.from(Array.from({ length: random.below(40) }, () => random.below(256))),
        ),
      );
      // End with a fatal frame, in case the random ones leave the connection open.
      return [...frames, h2Frame({ type: frameTypes.data }, empty, 0xffffff)];
    });
    await Promise.all(attacks.map((frames) => sendFrames(fixture.port, frames)));
  });
});
