import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { encodeTimedHeartbeat, frameHeadBytes } from '../../../proto/link/frame.ts';
import { LinkEcho } from '../../../proto/link/round-trips.ts';
import { incarnationId, nodeId } from '../../../proto/model/ids.ts';
import { acceptAll, recorder } from './link-world.ts';
import { createMemoryWorld, type MemoryWorld } from './memory-world.ts';

const [one, two] = [nodeId(1), nodeId(2)];

let world: MemoryWorld;
beforeEach(() => {
  world = createMemoryWorld();
});
afterEach(async () => {
  await world.close();
});

function setRoundTrip(ms: number): void {
  world.network.setDefaultDelay({ latencyMs: ms / 2, jitterMs: 0 });
}

/** Node 1 dials node 2. */
async function link(roundTripMs: number) {
  setRoundTrip(roundTripMs);
  const [a, b] = [await world.node(1), await world.node(2)];
  acceptAll(b, 'control');
  a.endpoint.open(b.address, 'control', recorder());
  const measured = () =>
    [a.endpoint.roundTrips.to(two), b.endpoint.roundTrips.to(one)].map(
      (ms) => ms && Math.round(ms),
    );
  return { a, b, measured };
}

describe('the round trip of a peer link', () => {
  test('is known at both ends when the first stream opens', async () => {
    const { measured } = await link(140);
    await world.time.advance(2.5 * 140 + 1);
    expect(measured()).toEqual([140, 140]);
  });

  test('follows a change of the distance on an idle link', async () => {
    const { measured } = await link(2);
    await world.time.advance(10_000);
    setRoundTrip(200);
    await world.time.advance(10_000);
    expect(measured()).toEqual([200, 200]);
    setRoundTrip(60);
    await world.time.advance(1_500);
    expect(measured()).toEqual([60, 60]);
  });

  test('leaves out the time for which data was held up', async () => {
    const { measured } = await link(60);
    await world.time.advance(10_000);
    for (let stalls = 0; stalls < 20; stalls++) {
      world.network.cutBoth(one, two);
      await world.time.advance(1_000);
      world.network.healAll();
      await world.time.advance(1_500);
      expect(measured()).toEqual([60, 60]);
    }
  });

  test('is not reported to watchers from a handshake with a paused peer', async () => {
    const { a, measured } = await link(2);
    const reported = new Set<number>();
    a.endpoint.roundTrips.watch((_, ms) => reported.add(Math.round(ms)));
    world.network.stop(two);
    await world.time.advance(1_500);
    world.network.resume(two);
    await world.time.advance(10_000);
    expect([measured(), [...reported]]).toEqual([[2, 2], [2]]);
  });

  test('is listed in full, but counts as at most a second for timeouts', async () => {
    const { a, measured } = await link(2);
    await world.time.advance(1_000);
    setRoundTrip(1_800);
    await world.time.advance(15_000);
    expect(a.endpoint.roundTrips.connected()).toEqual([{ peer: 2, roundTripMs: 1_800 }]);
    expect(measured()).toEqual([1_000, 1_000]);
  });

  test('is kept, but no longer listed, when the peer is gone, and starts afresh with its next process', async () => {
    const { a, b } = await link(2);
    const { roundTrips } = a.endpoint;
    await world.time.advance(5_000);
    expect(roundTrips.connected().map(({ peer }) => peer)).toEqual([2]);
    await world.time.complete(b.endpoint.close(), 100);
    await world.settle();
    expect([roundTrips.connected(), roundTrips.to(two)]).toEqual([[], expect.closeTo(2)]);

    setRoundTrip(200);
    const identity = { incarnationId: incarnationId('00000000-0000-4000-8000-00000000ffff') };
    const moved = await world.node(2, { identity });
    a.endpoint.open(moved.address, 'control', recorder());
    await world.time.advance(500);
    expect(roundTrips.to(two)).toBeCloseTo(200);
  });

  test('ignores an empty heartbeat, and impossible times', () => {
    const echo = new LinkEcho(250);
    const headers = [Number.NaN, -Infinity, 1_001, 900].map((echoMs) =>
      encodeTimedHeartbeat({ sentMs: 0, echoMs }).subarray(frameHeadBytes),
    );
    const samples = [Buffer.alloc(0), ...headers].map((header) => echo.receive(header, 1_000));
    expect(samples).toEqual([undefined, undefined, undefined, undefined, 100]);
  });
});
