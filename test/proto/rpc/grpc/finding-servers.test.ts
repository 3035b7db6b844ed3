/** What stands between a channel and its server on a real machine: a resolver, and proxies of the environment. */
import dns from 'node:dns';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { echo } from '../raw-methods.ts';
import { deadlineMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

let bed: GrpcFixture;
beforeEach(async () => {
  bed = new GrpcFixture();
  bed.server.unary(echo, async (request) => request);
  await bed.start();
});
afterEach(async () => {
  vi.restoreAllMocks();
  vi.unstubAllEnvs();
  await bed.close();
});

async function ask(host: string): Promise<string> {
  const channel = bed.connector.connect(`${host}:${bed.port}`, 'test');
  const answer = await channel.unary(echo, Buffer.from('here'), { deadlineMs });
  await channel.close();
  return String(answer);
}

it('a channel waits for the lookup that a former one began', async () => {
  const resolver = vi.spyOn(dns.promises, 'lookup');
  let answer = (): void => undefined;
  resolver.mockReturnValueOnce(
    new Promise((resolve) => {
      answer = () => resolve([{ address: '127.0.0.1', family: 4 }] as never);
    }),
  );
  resolver.mockRejectedValue(new Error('asked again'));
  const former = bed.connector.connect(`slow.test:${bed.port}`, 'test');
  await former.unary(echo, Buffer.alloc(0), { deadlineMs: 20 }).catch(() => former.close());
  const asked = ask('slow.test');
  setImmediate(answer);
  expect(await asked).toBe('here');
});

it.each(['grpc_proxy', 'https_proxy', 'http_proxy'])('%s is not obeyed', async (name) => {
  vi.stubEnv('no_proxy', '');
  vi.stubEnv(name, 'http://127.0.0.1:1');
  expect(await ask('127.0.0.1')).toBe('here');
});
