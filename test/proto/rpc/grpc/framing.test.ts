import { PassThrough } from 'node:stream';
import { Channel, ChannelCredentials, Metadata } from '@grpc/grpc-js';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import { findHttp2Stream, writeDirectly } from '../../../../proto/rpc/grpc/shims/direct-write.ts';
import { Rope, ropeSupport, verifyRopeSupport } from '../../../../proto/rpc/grpc/shims/rope.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { chat, echo } from '../raw-methods.ts';
import { timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { frame } from './raw-client.ts';

const part = fc.oneof(
  fc.uint8Array({ maxLength: 10 }),
  fc.nat(9_000).map((bytes) => new Uint8Array(bytes).fill(bytes)),
);
const batch = fc.array(fc.array(part, { maxLength: 4 }), { minLength: 1, maxLength: 5 });

/** The reference framing of a batch. */
function expected(messages: readonly (readonly Uint8Array[])[]): Buffer {
  return Buffer.concat(messages.map((parts) => frame(Buffer.concat(parts))));
}

describe('batch framing', () => {
  it('writeDirectly produces valid gRPC frames and calls done once, asynchronously', async () => {
    await fc.assert(
      fc.property(batch, async (messages) => {
        const stream = new PassThrough();
        const chunks: Buffer[] = [];
        stream.on('data', (chunk: Buffer) => chunks.push(chunk));
        let doneCount = 0;
        await new Promise<void>((resolve) => {
          writeDirectly(stream, messages, () => {
            doneCount++;
            resolve();
          });
          expect(doneCount).toBe(0);
        });
        stream.destroy();
        expect(Buffer.concat(chunks).equals(expected(messages))).toBe(true);
        expect(doneCount).toBe(1);
      }),
    );
  });

  it('zero-copy serialization (Rope) produces valid gRPC frames', async () => {
    await fc.assert(
      fc.property(batch, (messages) => {
        const rope = new Rope(messages);
        const framed = Buffer.alloc(rope.length + 5);
        framed.writeUInt32BE(rope.length, 1);
        expect(rope.copy(framed, 5)).toBe(rope.length);
        expect(framed.equals(expected(messages))).toBe(true);
      }),
    );
  });

  it('zero-copy serialization (Rope) rejects a frame of the wrong size', () => {
    const rope = new Rope([[Buffer.from('abc')]]);
    expect(() => rope.copy(Buffer.alloc(9), 5)).toThrow('must hold');
  });

  it('writeDirectly does not copy large parts', () => {
    const written: Uint8Array[] = [];
    const stream = new PassThrough();
    const write = stream.write.bind(stream);
    stream.write = ((bytes: Uint8Array, done?: () => void) => {
      written.push(bytes);
      return write(bytes, done);
    }) as typeof stream.write;
    const large = Buffer.alloc(100_000, 1);
    writeDirectly(stream, [[Buffer.from('head'), large]], () => {});
    expect(written[1]).toBe(large);
    stream.destroy();
  });

  it("the installed grpc-js exposes a client call's HTTP/2 stream after the first message", async () => {
    const fixture = new GrpcFixture();
    fixture.server.stream(chat, () => ({ onMessage() {}, onClose() {} }));
    await fixture.start();
    const credentials = ChannelCredentials.createInsecure();
    const channel = new Channel(`127.0.0.1:${fixture.port}`, credentials, {
      'grpc.enable_http_proxy': 0,
      'grpc.enable_retries': 0,
      'grpc.per_rpc_retry_buffer_size': -1,
    });
    const call = channel.createCall(chat.path, Number.POSITIVE_INFINITY, null, null, null);
    const ignore = { onReceiveMetadata() {}, onReceiveMessage() {}, onReceiveStatus() {} };
    call.start(new Metadata(), ignore);
    expect(findHttp2Stream(call)).toBeUndefined();
    await new Promise<void>((resolve) => {
      call.sendMessageWithContext({ callback: () => resolve() }, Buffer.from('first'));
    });
    expect(findHttp2Stream(call)).toBeDefined();
    channel.close();
    await fixture.close();
  });

  it('the installed grpc-js supports zero-copy serialization', async () => {
    await verifyRopeSupport(silentLogger);
    expect(ropeSupport.isVerified).toBe(true);
  });

  it('calls still work when zero-copy serialization is unavailable', async () => {
    const fixture = new GrpcFixture();
    onTestFinished(() => fixture.close());
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    ropeSupport.isVerified = false;
    try {
      const message = Buffer.alloc(100_000, 5);
      const response = await channel.unary(echo, message, { timeoutMs });
      expect(response.equals(message)).toBe(true);
    } finally {
      ropeSupport.isVerified = true;
    }
  });
});
