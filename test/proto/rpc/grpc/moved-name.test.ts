/** A server that comes back under its name at another address. */
import dns from 'node:dns';
import { afterEach, expect, it, vi } from 'vitest';
import { echo } from '../raw-methods.ts';
import { deadlineMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

let bed: GrpcFixture;
afterEach(async () => {
  vi.restoreAllMocks();
  await bed.close();
});

it('is found there by the channel that lost it, within seconds', { timeout: 15_000 }, async () => {
  bed = new GrpcFixture();
  bed.server.unary(echo, async (request) => request);
  await bed.start();
  const lookup = vi.spyOn(dns.promises, 'lookup');
  // Nobody listens at the address that the name had.
  lookup.mockResolvedValueOnce([{ address: '127.0.0.2', family: 4 }] as never);
  lookup.mockResolvedValue([{ address: '127.0.0.1', family: 4 }] as never);
  const channel = bed.connector.connect(`moved.test:${bed.port}`, 'test');
  const ask = (): Promise<Buffer | undefined> =>
    channel.unary(echo, Buffer.from('here?'), { deadlineMs }).catch(() => undefined);
  let answer = await ask();
  expect(answer).toBeUndefined();
  while (answer === undefined) answer = await ask();
  expect(answer.toString()).toBe('here?');
  await channel.close();
});
