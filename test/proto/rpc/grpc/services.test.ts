import { readFileSync } from 'node:fs';
import protobuf from 'protobufjs/minimal.js';
import { afterEach, describe, expect, it } from 'vitest';
import { healthCheck, healthWatch } from '../../../../proto/rpc/grpc/health.ts';
import { proveRopeSupport, ropeSupport } from '../../../../proto/rpc/grpc/rope-support.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import type { RpcCodec, RpcStreamHandlers, StreamMethod } from '../../../../proto/runtime/rpc.ts';
import { echo } from '../raw-methods.ts';
import { deadlineMs, failure } from '../rpc-fixture.ts';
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

describe('the standard services of a gRPC server', () => {
  let bed: GrpcFixture;
  afterEach(() => bed.close());

  it('health says SERVING for the server and its services, and NOT_FOUND for others', async () => {
    bed = new GrpcFixture();
    bed.server.unary(echo, async (request) => request);
    const channel = await bed.start();
    for (const service of ['', 'test.v1.Raw']) {
      expect(await channel.unary(healthCheck, { service }, { deadlineMs })).toEqual({ status: 1 });
    }
    const unknown = channel.unary(healthCheck, { service: 'nope' }, { deadlineMs });
    expect(await failure(bed, unknown)).toMatchObject({ code: 'UNKNOWN_SERVICE' });
  });

  it('health says NOT_SERVING while its node is not ready, and tells a watcher of each change', async () => {
    let isReady = false;
    bed = new GrpcFixture({ isReady: () => isReady });
    bed.server.unary(echo, async (request) => request);
    const channel = await bed.start();
    for (const service of ['', 'test.v1.Raw']) {
      expect(await channel.unary(healthCheck, { service }, { deadlineMs })).toEqual({ status: 2 });
    }
    const watch = (service: string): number[] => {
      const seen: number[] = [];
      const onMessage = ({ status }: { status: number }) => void seen.push(status);
      channel.stream(healthWatch, { onMessage, onClose() {} }).send({ service });
      return seen;
    };
    const [known, unknown] = [watch(''), watch('nope')];
    const patience = { timeout: 10_000 };
    await expect.poll(() => [known, unknown], patience).toEqual([[2], [3]]);
    isReady = true;
    await expect.poll(() => known, patience).toEqual([2, 1]);
    isReady = false;
    await expect.poll(() => [known, unknown], patience).toEqual([[2, 1, 2], [3]]);
  });

  it('health tells a watcher NOT_SERVING before the server stops, and does not hold it up', async () => {
    bed = new GrpcFixture();
    const channel = await bed.start();
    const seen: number[] = [];
    let onMessage = () => {};
    const first = new Promise<void>((resolve) => {
      onMessage = resolve;
    });
    const closed = new Promise<unknown>((resolve) => {
      const handlers: RpcStreamHandlers<{ status: number }> = {
        onMessage: ({ status }) => {
          seen.push(status);
          onMessage();
        },
        onClose: resolve,
      };
      channel.stream(healthWatch, handlers).send({ service: '' });
    });
    await first;
    await bed.server.stop(60_000);
    expect(await closed).toBeUndefined();
    expect(seen).toEqual([1, 2]);
  });

  it('reflection lists the services and has the file of a symbol, in both versions', async () => {
    bed = new GrpcFixture({ schema });
    bed.server.unary(echo, async (request) => request);
    const channel = await bed.start();
    for (const version of ['v1', 'v1alpha']) {
      const probe = new StreamProbe();
      const stream = channel.stream(reflection(version), probe);
      const ask = (tag: number, value: string) =>
        stream.send(Buffer.from(protobuf.Writer.create().uint32(tag).string(value).finish()));
      ask(58, '');
      ask(34, 'highwater.v1.ProduceService');
      ask(34, 'highwater.v1.ProduceRequest');
      ask(34, 'highwater.v1.Nothing');
      ask(34, 'grpc.health.v1.Health');
      ask(34, `grpc.reflection.${version}.ServerReflection`);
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

  it('reflection stops reading a caller that does not read its answers (F6)', async () => {
    bed = new GrpcFixture({ schema });
    bed.server.unary(echo, async (request) => request);
    const channel = await bed.start();
    let takenBytes = 0;
    const probe = new StreamProbe();
    const stream = channel.stream(reflection('v1'), probe);
    stream.pause();
    const question = Buffer.from(protobuf.Writer.create().uint32(10).bytes(megabyte).finish());
    probe.react = () => {
      while (takenBytes < 64 * megabyte.length && stream.send(question))
        takenBytes += question.length;
    };
    probe.react(undefined);
    const other = bed.channel();
    for (let index = 0; index < 100; index++)
      await other.unary(echo, Buffer.alloc(1), { deadlineMs });
    expect(takenBytes).toBeLessThan(6 * megabyte.length);
  });

  it('health refuses a second question of a watcher, which could pile up answers (F6)', async () => {
    bed = new GrpcFixture();
    const channel = await bed.start();
    const closed = new Promise<unknown>((resolve) => {
      const stream = channel.stream(healthWatch, { onMessage() {}, onClose: resolve });
      stream.send({ service: '' });
      stream.send({ service: '' });
    });
    expect(await closed).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('this grpc-js frames ropes, on both sides', async () => {
    bed = new GrpcFixture();
    await proveRopeSupport(silentLogger);
    expect(ropeSupport.isProven).toBe(true);
  });

  it('without ropes messages travel all the same', async () => {
    bed = new GrpcFixture();
    bed.server.unary(echo, async (request) => request);
    const channel = await bed.start();
    ropeSupport.isProven = false;
    try {
      const message = Buffer.alloc(100_000, 5);
      const answer = await channel.unary(echo, message, { deadlineMs });
      expect(answer.equals(message)).toBe(true);
    } finally {
      ropeSupport.isProven = true;
    }
  });
});
