import { readFileSync } from 'node:fs';
import protobuf from 'protobufjs/minimal.js';
import { afterEach, describe, expect, it } from 'vitest';
import type { RpcCodec, StreamMethod } from '../../../../proto/runtime/rpc.ts';
import { echo } from '../raw-methods.ts';
import { timeoutMs } from '../rpc-fixture.ts';
import { StreamProbe } from '../stream-probe.ts';
import { GrpcFixture } from './grpc-fixture.ts';

const schema = {
  files: ['highwater/v1/produce.proto', 'highwater/v1/fetch.proto'],
  readText: (file: string) =>
    readFileSync(new URL(`../../../../proto/schema/${file}`, import.meta.url), 'utf8'),
};

const megabyte = Buffer.alloc(1024 * 1024, 'a');

const bytesCodec: RpcCodec<Buffer> = { encode: (bytes) => [bytes], decode: (bytes) => bytes };

function reflection(version: string): StreamMethod<Buffer, Buffer> {
  return {
    kind: 'stream',
    path: `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
    request: bytesCodec,
    response: bytesCodec,
  };
}

describe('gRPC reflection service', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  it('lists services and finds files by symbol, in v1 and v1alpha', async () => {
    fixture = new GrpcFixture({ schema });
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    for (const version of ['v1', 'v1alpha']) {
      const probe = new StreamProbe();
      const stream = channel.stream(reflection(version), probe);
      const query = (tag: number, value: string) =>
        stream.send(Buffer.from(protobuf.Writer.create().uint32(tag).string(value).finish()));
      query(58, '');
      query(34, 'highwater.v1.ProduceService');
      query(34, 'highwater.v1.ProduceRequest');
      query(34, 'highwater.v1.Nothing');
      query(34, 'grpc.health.v1.Health');
      query(34, `grpc.reflection.${version}.ServerReflection`);
      stream.end();
      expect(await probe.closed).toBeUndefined();
      const [services, file, message, nothing, health, itself] = probe.texts();
      expect(services).toContain('test.v1.Raw');
      expect(services).toContain('grpc.health.v1.Health');
      expect(file).toContain('ProduceService');
      expect(message).toContain('ProduceRequest');
      expect(nothing).toContain('not found');
      expect(health).toContain('grpc/health/v1/health.proto');
      expect(itself).toContain(`grpc/reflection/${version}/reflection.proto`);
    }
  });

  it('stops reading from a client that does not read its responses', { tags: 'slow' }, async () => {
    fixture = new GrpcFixture({ schema });
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    let acceptedBytes = 0;
    const probe = new StreamProbe();
    const stream = channel.stream(reflection('v1'), probe);
    stream.pause();
    const largeRequest = Buffer.from(protobuf.Writer.create().uint32(10).bytes(megabyte).finish());
    probe.react = () => {
      while (acceptedBytes < 64 * megabyte.length && stream.send(largeRequest))
        acceptedBytes += largeRequest.length;
    };
    probe.react(undefined);
    const other = fixture.channel();
    for (let index = 0; index < 100; index++)
      await other.unary(echo, Buffer.alloc(1), { timeoutMs });
    expect(acceptedBytes).toBeLessThan(6 * megabyte.length);
  });
});
