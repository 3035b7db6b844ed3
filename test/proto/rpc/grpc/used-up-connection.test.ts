/** HTTP/2 numbers the calls of a connection, and has 2^30 numbers for them: twelve days at a thousand a second. */
import http2 from 'node:http2';
import { afterEach, expect, it, vi } from 'vitest';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import { echo } from '../raw-methods.ts';
import { deadlineMs, text } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

let bed: GrpcFixture;
afterEach(async () => {
  vi.restoreAllMocks();
  await bed.close();
});

it('a channel whose connection has had its last call makes another', async () => {
  bed = new GrpcFixture();
  bed.server.unary(echo, async (request) => request);
  const connect = vi.spyOn(http2, 'connect');
  const channel = await bed.start();
  const ask = (): Promise<string> =>
    channel.unary(echo, text('answered'), { deadlineMs }).then(
      (answer) => answer.toString(),
      ({ code }: HighwaterError) => code,
    );
  await ask();
  // `setNextStreamID` is missing from the types.
  const session = connect.mock.results[0]?.value as { setNextStreamID(id: number): void };
  session.setNextStreamID(2 ** 31 - 1);
  const outcomes = [await ask(), await ask(), await ask()];
  expect(outcomes).toEqual(['answered', 'CONNECTION_LOST', 'answered']);
});
