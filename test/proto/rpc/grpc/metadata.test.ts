import { createServer } from 'node:http2';
import { inspect } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import { freePorts } from '../../../../broker/testing/free-ports.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { healthCheck } from '../../../../proto/rpc/grpc/health.ts';
import { metadataOf } from '../../../../proto/rpc/grpc/metadata.ts';
import { GrpcFixture } from './grpc-fixture.ts';
import { RawClient } from './raw-client.ts';

it('a header that HTTP does not allow is named, and its value, which may be a token, is not repeated', () => {
  let error: unknown;
  try {
    metadataOf({ authorization: 'Bearer s3cret\n' });
  } catch (caught) {
    error = caught;
  }
  expect(error).toBeInstanceOf(HighwaterError);
  expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
  expect(inspect(error, { depth: 9 })).toMatch(/authorization(?![\s\S]*s3cret)/);
});

it('a server does not print such a value when it comes from a client', async () => {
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
])('an answer of a proxy with HTTP status $status is $code', async ({ status, code }) => {
  const [port = 0] = await freePorts(1);
  const proxy = createServer((request, response) => {
    request.resume().on('end', () => response.writeHead(status).end());
  });
  await new Promise<void>((resolve) => proxy.listen(port, '127.0.0.1', resolve));
  onTestFinished(() => void proxy.close());
  const channel = new GrpcFixture().channel(port);
  onTestFinished(() => channel.close());
  const call = channel.unary(healthCheck, { service: '' }, { deadlineMs: 20_000 });
  await expect(call).rejects.toMatchObject({ code });
  await expect(call).rejects.toThrow(`in place of a broker, with HTTP status ${status}`);
});
