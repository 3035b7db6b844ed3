import { afterEach, describe, expect, it } from 'vitest';
import { healthCheck, healthWatch } from '../../../../proto/rpc/grpc/health.ts';
import type { RpcStreamHandlers } from '../../../../proto/runtime/rpc.ts';
import { echo } from '../raw-methods.ts';
import { failure, timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

describe('gRPC health service', () => {
  let fixture: GrpcFixture;
  afterEach(() => fixture.close());

  it('reports SERVING for the server and its services, and rejects unknown services', async () => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    for (const service of ['', 'test.v1.Raw']) {
      expect(await channel.unary(healthCheck, { service }, { timeoutMs })).toEqual({ status: 1 });
    }
    const unknown = channel.unary(healthCheck, { service: 'nope' }, { timeoutMs });
    expect(await failure(fixture, unknown)).toMatchObject({ code: 'UNKNOWN_SERVICE' });
  });

  it('reports NOT_SERVING while the node is not ready, and notifies watchers of changes', {
    tags: 'slow',
  }, async () => {
    let isReady = false;
    fixture = new GrpcFixture({ isReady: () => isReady });
    fixture.server.unary(echo, async (request) => request);
    const channel = await fixture.start();
    for (const service of ['', 'test.v1.Raw']) {
      expect(await channel.unary(healthCheck, { service }, { timeoutMs })).toEqual({ status: 2 });
    }
    const watch = (service: string): number[] => {
      const seen: number[] = [];
      const onMessage = ({ status }: { status: number }) => void seen.push(status);
      channel.stream(healthWatch, { onMessage, onClose() {} }).send({ service });
      return seen;
    };
    const [known, unknown] = [watch(''), watch('nope')];
    await expect.poll(() => [known, unknown]).toEqual([[2], [3]]);
    isReady = true;
    await expect.poll(() => known).toEqual([2, 1]);
    isReady = false;
    await expect.poll(() => [known, unknown]).toEqual([[2, 1, 2], [3]]);
  });

  it('sends NOT_SERVING to watchers on shutdown without delaying it', async () => {
    fixture = new GrpcFixture();
    const channel = await fixture.start();
    const seen: number[] = [];
    const { promise: first, resolve: onMessage } = Promise.withResolvers<void>();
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
    await fixture.server.stop(60_000);
    expect(await closed).toBeUndefined();
    expect(seen).toEqual([1, 2]);
  });

  it('rejects a second request on a watch stream', async () => {
    fixture = new GrpcFixture();
    const channel = await fixture.start();
    const closed = new Promise<unknown>((resolve) => {
      const stream = channel.stream(healthWatch, { onMessage() {}, onClose: resolve });
      stream.send({ service: '' });
      stream.send({ service: '' });
    });
    expect(await closed).toMatchObject({ code: 'INVALID_REQUEST' });
  });
});
