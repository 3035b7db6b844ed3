/** Requests that are complete, or few bytes on the wire, and fill memory all the same. */
import { deflateSync, gzipSync } from 'node:zlib';
import { afterEach, expect, it } from 'vitest';
import { chat, echo } from '../raw-methods.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';

const MiB = 1024 * 1024;
let bed: GrpcFixture;
afterEach(() => bed.close());

it('inflates few messages at a time, however many come at once (F2)', async () => {
  const body = frame(gzipSync(Buffer.alloc(4 * MiB)), 1);
  const before = process.memoryUsage().arrayBuffers;
  let atFirst: number | undefined;
  bed = new GrpcFixture();
  bed.server.unary(echo, async () => {
    atFirst ??= process.memoryUsage().arrayBuffers;
    return Buffer.alloc(0);
  });
  await bed.start();
  const raw = new RawClient(bed.port);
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
])('counts a whole request in %s until its caller ends it (F1, F6)', async (encoding, body) => {
  bed = new GrpcFixture();
  bed.server.unary(echo, async (request) => request);
  await bed.start();
  const raw = new RawClient(bed.port);
  const call = raw.open(echo.path, { 'grpc-encoding': encoding });
  const ended = endOf(call);
  await new Promise((sent) => call.write(body, sent));
  // Behind it on the connection, and behind it where they are inflated.
  await raw.call(echo.path, body, { 'grpc-encoding': encoding });
  await expect.poll(() => bed.server.usage().heldBytes).toBe(MiB);
  call.end();
  expect((await ended).bytes.equals(frame(Buffer.alloc(MiB)))).toBe(true);
  expect(bed.server.usage().heldBytes).toBe(0);
  await raw.close();
});

it.each([echo.path, chat.path])(
  'keeps nothing of half a message to %s once the deadline of its caller is over (F6)',
  async (path) => {
    bed = new GrpcFixture();
    bed.server.unary(echo, async (request) => request);
    bed.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
    await bed.start();
    const raw = new RawClient(bed.port);
    const call = raw.open(path, { 'grpc-timeout': '100m' });
    call.write(frame(Buffer.alloc(100), 0, MiB));
    // What the library has of the message goes with the stream, and no sooner.
    expect((await endOf(call)).grpcStatus).toBe('4');
    await raw.close();
  },
);
