import { inspect } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { healthCheck } from '../../../../proto/rpc/grpc/health.ts';
import { metadataOf } from '../../../../proto/rpc/grpc/metadata.ts';
import { GrpcBed } from './grpc-bed.ts';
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
  const { server } = new GrpcBed();
  const client = new RawClient(await server.listen('127.0.0.1', 0));
  const pasted = { authorization: 'Bearer s3cret\u00a0' };
  expect((await client.call(healthCheck.path, Buffer.alloc(5), pasted)).grpcStatus).toBe('0');
  await client.close();
  await server.stop(0);
  expect(printed.mock.calls).toEqual([]);
});
