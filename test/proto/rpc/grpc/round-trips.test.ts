import { describe, expect, it } from 'vitest';
import { ServerRoundTrips } from '../../../../proto/rpc/grpc/round-trips.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

describe('measured round trips', () => {
  it('ignore a delayed ping, but follow a link that has become longer', () => {
    const roundTrips = new ServerRoundTrips(new VirtualTime().clock);
    const seen = [2, 700, 80, 80].map((tookMs) => {
      roundTrips.record('a', tookMs);
      return roundTrips.msTo('a');
    });
    expect(seen).toEqual([2, 2, 2, 80]);
  });

  it('assume the longest for an unknown server, until that has long been silent', async () => {
    const time = new VirtualTime();
    const roundTrips = new ServerRoundTrips(time.clock);
    roundTrips.record('far', 80);
    roundTrips.record('near', 2);
    expect(['near', 'new'].map((address) => roundTrips.msTo(address))).toEqual([2, 80]);
    await time.advance(120_000);
    roundTrips.record('near', 2);
    expect(roundTrips.msTo('new')).toBe(2);
  });
});
