/** Malformed and hostile input must close only the connection that sent it. */
import net from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { encodeFrameHead, encodeOpen, frameType } from '../../../../proto/link/frame.ts';
import { encodeHello } from '../../../../proto/link/hello.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import {
  type Accepted,
  acceptAll,
  type LinkWorld,
  recorder,
  testIdentity,
  type WorldNode,
} from '../link-world.ts';
import { createTcpWorld, until } from '../tcp-world.ts';

const none = new Uint8Array(0);
const hello = encodeHello({
  identity: testIdentity(66),
  recipient: nodeId(2),
  streamCreditBytes: limits.linkStreamCreditBytes,
});
const data = (streamId: number, header: Uint8Array, payloadBytes: number): Buffer =>
  encodeFrameHead(frameType.data, streamId, header, payloadBytes);

describe('bad input on the peer port', () => {
  let world: LinkWorld;
  let target: WorldNode;
  let accepted: Accepted[];
  let healthyStream: { send(header: Uint8Array): boolean };
  const sockets: net.Socket[] = [];

  beforeEach(async () => {
    world = createTcpWorld();
    const good = await world.node(1);
    target = await world.node(2, { timings: { helloMs: 150 } });
    accepted = acceptAll(target, 'control');
    healthyStream = good.endpoint.open(target.address, 'control', recorder());
    await world.until(() => accepted.length === 1);
  });

  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    await world.close();
  });

  /** Sends raw bytes, and resolves with the response once the node closes the connection. */
  function attack(parts: readonly Uint8Array[]): Promise<Buffer> {
    return new Promise((resolve) => {
      const received: Buffer[] = [];
      const socket = net.connect(target.address.port, '127.0.0.1', () => {
        for (const part of parts) socket.write(part);
      });
      sockets.push(socket);
      socket.on('data', (chunk: Buffer) => received.push(chunk));
      socket.on('error', () => {});
      socket.on('close', () => resolve(Buffer.concat(received)));
    });
  }

  /** Checks that the existing link still works. */
  async function expectHealthyLink(): Promise<void> {
    const before = accepted[0]?.seen.frames.length ?? 0;
    healthyStream.send(Buffer.from('still here'));
    await until(() => accepted[0]?.seen.frames.length === before + 1);
    expect(accepted[0]?.seen.closed).toEqual([]);
  }

  const lastLine = () => target.lines.findLast((line) => line.fields['detail'] !== undefined);

  test('disconnects an HTTP client without a response', async () => {
    const response = await attack([Buffer.from('GET / HTTP/1.1\r\nHost: x\r\n\r\n')]);
    expect(response.length).toBe(0);
    expect(lastLine()?.fields['detail']).toContain('GET / HTTP/1.1');
    await expectHealthyLink();
  });

  test('disconnects an idle connection at the handshake timeout', async () => {
    expect((await attack([])).length).toBe(0);
    expect(lastLine()?.fields['detail']).toContain('handshake timed out');
    await expectHealthyLink();
  });

  test('disconnects a peer with an incomplete handshake message at the handshake timeout', async () => {
    await attack([hello.subarray(0, 40)]);
    expect(lastLine()?.fields['detail']).toContain('handshake timed out');
    await expectHealthyLink();
  });

  test('rejects a TLS client on a plaintext port', async () => {
    await attack([Buffer.from([0x16, 0x03, 0x01, 0x02, 0x00, 0x01])]);
    expect(lastLine()?.fields['detail']).toContain('not the peer link protocol');
    await expectHealthyLink();
  });

  test('replies to an unsupported protocol version with its own version before disconnecting', async () => {
    const other = Buffer.from(hello);
    other.writeUInt16BE(9, 4);
    const response = await attack([other]);
    expect(response.subarray(0, 4).toString()).toBe('HWPL');
    expect(lastLine()?.fields).toMatchObject({
      reason: 'mismatch',
      detail: expect.stringContaining('the peer uses wire version 9') as string,
    });
    await expectHealthyLink();
  });

  test.each<[string, string, readonly Uint8Array[]]>([
    ['garbage after the hello', 'unknown-type', [Buffer.alloc(100, 0xaa)]],
    ['an oversized payload', 'payload-too-large', [data(1, none, 0xffffffff)]],
    ['a frame for an unopened stream', 'unknown stream 5', [data(5, none, 0)]],
    [
      'a stream of an unknown kind',
      'unknown stream kind',
      [encodeFrameHead(1, 1, Uint8Array.of(99), 0)],
    ],
    ['a stream id out of order', 'expected stream ID 1, got 3', [encodeOpen(3, 'control')]],
    ['a malformed credit frame', 'credit', [encodeFrameHead(3, 0, Buffer.alloc(7), 0)]],
    [
      'a malformed close frame',
      'close',
      [encodeOpen(1, 'control'), encodeFrameHead(4, 1, none, 0)],
    ],
  ])('closes only the link that sends %s', async (_what, detail, frames) => {
    await attack([hello, ...frames]);
    expect(lastLine()?.fields['reason']).toBe('protocol');
    expect(lastLine()?.fields['detail']).toContain(detail);
    await expectHealthyLink();
  });

  test('disconnects a peer that exceeds the stream limit', async () => {
    const opens = Array.from({ length: limits.maxLinkStreams + 1 }, (_, index) =>
      encodeOpen(index + 1, 'control'),
    );
    await attack([hello, ...opens]);
    expect(lastLine()?.fields['detail']).toContain('too many streams');
    await until(() => accepted.slice(1).every(({ seen }) => seen.closed.length === 1));
    expect(accepted.length).toBe(1 + limits.maxLinkStreams);
    await expectHealthyLink();
  });

  test('disconnects a peer that exceeds its flow-control credit', async () => {
    const stuck = acceptAll(target, 'replication', { consume: false });
    const piece = Buffer.alloc(1024 * 1024);
    const pieces = limits.linkStreamCreditBytes / piece.length;
    const frames = Array.from({ length: pieces + 4 }, () => [
      data(1, none, piece.length),
      piece,
    ]).flat();
    await attack([hello, encodeOpen(1, 'replication'), ...frames]);
    expect(lastLine()?.fields['detail']).toContain('exceeded its flow-control credit');
    expect(stuck[0]?.seen.frames.length).toBe(pieces);
    await expectHealthyLink();
  });

  test('discards a truncated frame when its connection closes', async () => {
    const socket = net.connect(target.address.port, '127.0.0.1', () => {
      socket.write(Buffer.concat([hello, encodeOpen(1, 'control'), data(1, none, 1_000)]));
      socket.end(Buffer.alloc(500));
    });
    sockets.push(socket);
    await until(() => accepted[1]?.seen.closed.length === 1);
    expect(accepted[1]?.seen.frames).toEqual([]);
    expect(accepted[1]?.seen.closed).toEqual(['closed']);
    await expectHealthyLink();
  });

  test('limits connections per address and logs the address once', async () => {
    const listener = await world.node(3);
    for (let index = 0; index < (limits.maxLinkConnectionsPerAddress * 9) / 8 + 20; index++)
      sockets.push(net.connect(listener.address.port, '127.0.0.1').on('error', () => {}));
    const refused = () => listener.lines.filter(({ event }) => event === 'link-connection-dropped');
    await until(() => sockets.filter((socket) => socket.resume().closed).length === 20);
    expect(refused().map(({ fields }) => fields['address'])).toEqual(['127.0.0.1']);
  });

  test('logs one line for a burst of invalid connections', async () => {
    await Promise.all(
      Array.from({ length: 100 }, () => attack([Buffer.from('GET / HTTP/1.1\r\n')])),
    );
    expect(target.lines.filter((line) => line.event === 'link-rejected').length).toBe(1);
    await expectHealthyLink();
  });
});
