/**
 * A child process that repeatedly floods its own gRPC server and peer link. It prints its memory
 * usage after a forced GC, before and after the checkMessageSize rounds.
 */
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { encodeFrameHead, encodeOpen, frameType } from '../../../../proto/link/frame.ts';
import { encodeHello } from '../../../../proto/link/hello.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { testIdentity } from '../../link/link-world.ts';
import { createTcpWorld } from '../../link/tcp-world.ts';
import { chat, echo } from '../raw-methods.ts';
import { text, timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { endOf, frame, RawClient } from './raw-client.ts';
import { frameTypes, h2Frame, headerBlock, sendFrames } from './raw-frames.ts';

const fixture = new GrpcFixture({
  limits: { maxUnaryTimeoutMs: 200, keepaliveMs: 200, keepaliveTimeoutMs: 200 },
});
fixture.server.unary(echo, async (request) => request);
fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
await fixture.start();
const witness = fixture.channel();
const world = createTcpWorld();
const peer = await world.node(2, { timings: { helloMs: 200 } });
peer.endpoint.accept('replication', () => ({
  onOpen() {},
  onFrame() {},
  onDrain() {},
  onClose() {},
}));

const bomb = gzipSync(Buffer.alloc(32 * 1024 * 1024));
const hello = encodeHello({
  identity: testIdentity(66),
  recipient: nodeId(2),
  streamCreditBytes: 1024 * 1024,
});
const piece = Buffer.alloc(1024 * 1024);

for (let round = 0; round < 3; round++) await runAttacks();
const before = await measureMemory();
for (let round = 0; round < 5; round++) await runAttacks();
const after = await measureMemory(before.heap + 1024 * 1024);
const answer = await witness.unary(echo, text('still here'), { timeoutMs });
const { calls, heldBytes } = fixture.server.usage();
console.log(JSON.stringify({ before, after, answer: answer.toString(), calls, heldBytes }));
await world.close();
await fixture.close();

async function runAttacks(): Promise<void> {
  await Promise.all([badMessages(), resets(), frames(), portScans(), floodedLink()]);
}

/** Bombs, garbage, and requests that never end. */
async function badMessages(): Promise<void> {
  const raw = new RawClient(fixture.port);
  await Promise.all([
    raw.call(echo.path, frame(bomb, 1), { 'grpc-encoding': 'gzip' }),
    raw.call(echo.path, frame(text('x'), 0, 0xffff_ffff)),
    ...Array.from({ length: 50 }, () => raw.call(echo.path, frame(Buffer.of(0xff)))),
    ...Array.from({ length: 20 }, () => {
      const stream = raw.open(echo.path);
      stream.write(frame(Buffer.alloc(100_000), 0, 8_000_000));
      return endOf(stream);
    }),
  ]);
  await raw.close();
}

/** Rapid stream resets (rule rapid-resets). */
async function resets(): Promise<void> {
  const raw = new RawClient(fixture.port);
  for (let index = 0; index < 2_000 && !raw.session.destroyed; index++) {
    raw.open(chat.path).close(8);
    if (index % 100 === 99) await new Promise((resolve) => setImmediate(resolve));
  }
  await raw.close();
}

/** Invalid HTTP/2 frames (rule invalid-frames). */
async function frames(): Promise<void> {
  const begin = h2Frame({ type: frameTypes.headers, stream: 1 }, headerBlock(chat.path));
  const more = h2Frame({ type: frameTypes.continuation, stream: 1 }, Buffer.of(0, 1, 97, 1, 98));
  const window = h2Frame({ type: frameTypes.windowUpdate }, Buffer.of(0x7f, 0xff, 0xff, 0xff));
  await Promise.all([
    sendFrames(fixture.port, [begin, ...Array.from({ length: 10_000 }, () => more)]),
    ...Array.from({ length: 20 }, () => sendFrames(fixture.port, [window, window])),
  ]);
}

/** Port scanners and HTTP clients on the peer port. */
async function portScans(): Promise<void> {
  const lines = [Buffer.from('GET / HTTP/1.1\r\n\r\n'), Buffer.alloc(0), hello.subarray(0, 30)];
  await Promise.all(lines.flatMap((line) => Array.from({ length: 20 }, () => attackLink([line]))));
}

/** A peer that sends far more than its credit. */
async function floodedLink(): Promise<void> {
  const head = encodeFrameHead(frameType.data, 1, new Uint8Array(0), piece.length);
  const pieces = limits.linkStreamCreditBytes / piece.length + 4;
  const data = Array.from({ length: pieces }, () => [head, piece]).flat();
  await attackLink([hello, encodeOpen(1, 'replication'), ...data]);
}

function attackLink(parts: readonly Uint8Array[]): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(peer.address.port, '127.0.0.1', () => {
      for (const part of parts) socket.write(part);
    });
    socket.on('error', () => {});
    socket.on('close', () => resolve());
    socket.resume();
  });
}

/**
 * Returns the lowest of several memory samples, sampling for longer while above `targetHeap`. On a
 * busy machine, the server frees buffers well after the client's sockets close. A real leak shows
 * in every sample.
 */
async function measureMemory(
  targetHeap = Infinity,
): Promise<{ readonly rss: number; readonly heap: number }> {
  let least = { rss: Infinity, heap: Infinity };
  for (let sample = 0; sample < 10 || (sample < 250 && least.heap > targetHeap); sample++) {
    await new Promise((resolve) => setTimeout(resolve, 20));
    globalThis.gc?.();
    const { rss, heapUsed, external } = process.memoryUsage();
    const heap = heapUsed + external;
    if (heap < least.heap) least = { rss, heap };
  }
  return least;
}
