/** Lookups of names with a resolver that takes its time. */
import dns from 'node:dns';
import { afterEach, expect, it, vi } from 'vitest';
import { DnsResolver } from '../../../../proto/runtime/node/dns-resolver.ts';
import { VirtualTime } from '../../../support/runtime/virtual-time.ts';
import { type LogLine, recordingLogger } from '../../link/link-world.ts';

afterEach(() => vi.restoreAllMocks());

/** A name is looked up, and the resolver has answered after so long. */
async function lookedUp(tookMs: number, isFound = true) {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const resolver = vi.spyOn(dns.promises, 'lookup').mockImplementation(
    () =>
      new Promise((resolve, reject) => {
        clock.after(tookMs, () => (isFound ? resolve([] as never) : reject(new Error('no name'))));
      }),
  );
  const lines: LogLine[] = [];
  const lookups = new DnsResolver(clock, recordingLogger(lines));
  const askAfter = async (ms: number): Promise<number> => {
    await time.advance(ms);
    lookups.resolve('peer.test').catch(() => undefined);
    return resolver.mock.calls.length;
  };
  await askAfter(0);
  await time.advance(tookMs);
  return { askAfter, lines };
}

it.each([
  { tookMs: 10, keptMs: 10 },
  { tookMs: 2_200, keptMs: 2_200 },
  { tookMs: 20_000, keptMs: 5_000 },
])('an answer that took $tookMs ms is used for $keptMs ms', async ({ tookMs, keptMs }) => {
  const { askAfter } = await lookedUp(tookMs);
  expect(await askAfter(keptMs - 1)).toBe(1);
  expect(await askAfter(2)).toBe(2);
});

it('a name that was not found is asked for again at once', async () => {
  const { askAfter } = await lookedUp(20_000, false);
  expect(await askAfter(0)).toBe(2);
});

it('the log tells of a slow lookup alone', async () => {
  expect((await lookedUp(10)).lines).toEqual([]);
  expect((await lookedUp(5_000)).lines).toMatchObject([{ event: 'name-lookup-slow' }]);
});
