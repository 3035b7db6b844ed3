import { createServer } from 'node:http2';
import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { healthCheck } from '../../../../proto/rpc/grpc/health.ts';
import { headersToMetadata } from '../../../../proto/rpc/grpc/metadata.ts';
import { freePorts } from '../../../../tools/testing/free-ports.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { RawClient } from './raw-client.ts';

describe('gRPC headers and statuses', () => {
  it('the client names an invalid header without revealing its value', () => {
    let error: unknown;
    try {
      headersToMetadata({ authorization: 'Bearer s3cret\n' });
    } catch (caught) {
      error = caught;
    }
    expect(error).toBeInstanceOf(HighwaterError);
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
    expect(inspect(error, { depth: 9 })).toMatch(/authorization(?![\s\S]*s3cret)/);
  });

  it('the server does not print the value of an invalid header', async () => {
    const printed = vi.spyOn(console, 'error').mockImplementation(() => undefined);
    onTestFinished(() => printed.mockRestore());
    const { server } = new GrpcFixture();
    const client = new RawClient(await server.listen('127.0.0.1', 0));
    const pasted = { authorization: 'Bearer s3cret\u00a0' };
    expect((await client.call(healthCheck.path, Buffer.alloc(5), pasted)).grpcStatus).toBe('0');
    await client.close();
    await server.stop(0);
    expect(printed.mock.calls).toEqual([]);
  });

  it.each([
    ...[301, 404, 408, 500, 502].map((status) => ({ status, code: 'CONNECTION_LOST' })),
    { status: 401, code: 'UNAUTHENTICATED' },
    { status: 403, code: 'PERMISSION_DENIED' },
  ])('maps HTTP status $status from a proxy to $code', async ({ status, code }) => {
    const [port = 0] = await freePorts(1);
    const proxy = createServer((request, response) => {
      request.resume().on('end', () => response.writeHead(status).end());
    });
    await new Promise<void>((resolve) => proxy.listen(port, '127.0.0.1', resolve));
    onTestFinished(() => void proxy.close());
    const channel = new GrpcFixture().channel(port);
    onTestFinished(() => channel.close());
    const call = channel.unary(healthCheck, { service: '' }, { timeoutMs: 20_000 });
    await expect(call).rejects.toMatchObject({ code });
    await expect(call).rejects.toThrow(`in place of a broker, with HTTP status ${status}`);
  });
});
