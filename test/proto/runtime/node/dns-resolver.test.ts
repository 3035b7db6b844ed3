import dns from 'node:dns';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { DnsResolver } from '../../../../proto/runtime/node/dns-resolver.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { type LogLine, recordingLogger } from '../../link/link-world.ts';

describe('DnsResolver', () => {
  afterEach(() => vi.restoreAllMocks());

  /**
   * Completes one lookup that takes `tookMs`. `resolveAfter` returns the number of real lookups.
   */
  async function afterLookup(tookMs: number, isFound = true) {
    const time = new VirtualTime();
    const clock = time.clockFor('node');
    const resolver = vi.spyOn(dns.promises, 'lookup').mockImplementation(
      () =>
        new Promise((resolve, reject) => {
          clock.after(tookMs, () =>
            isFound ? resolve([] as never) : reject(new Error('no name')),
          );
        }),
    );
    const lines: LogLine[] = [];
    const lookups = new DnsResolver(clock, recordingLogger(lines));
    const resolveAfter = async (ms: number): Promise<number> => {
      await time.advance(ms);
      lookups.resolve('peer.test').catch(() => undefined);
      return resolver.mock.calls.length;
    };
    await resolveAfter(0);
    await time.advance(tookMs);
    return { resolveAfter, lines };
  }

  it.each([
    { tookMs: 10, keptMs: 10 },
    { tookMs: 2_200, keptMs: 2_200 },
    { tookMs: 20_000, keptMs: 5_000 },
  ])('caches a result that took $tookMs ms for $keptMs ms', async ({ tookMs, keptMs }) => {
    const { resolveAfter } = await afterLookup(tookMs);
    expect(await resolveAfter(keptMs - 1)).toBe(1);
    expect(await resolveAfter(2)).toBe(2);
  });

  it('does not cache a failed lookup', async () => {
    const { resolveAfter } = await afterLookup(20_000, false);
    expect(await resolveAfter(0)).toBe(2);
  });

  it('logs only slow lookups', async () => {
    expect((await afterLookup(10)).lines).toEqual([]);
    expect((await afterLookup(5_000)).lines).toMatchObject([{ event: 'name-lookup-slow' }]);
  });
});
