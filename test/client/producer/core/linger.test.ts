import { describe, expect, it } from 'vitest';
import { maxLingerMs, shouldSend } from '../../../../client/producer/core/linger.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';

const idle = {
  requestsInFlight: 0,
  areAllIdle: true,
  bytesInFlight: 0,
  batchesInFlight: 0,
  bytesReady: 1,
  lingeredMs: 0,
  roundTripMs: 0,
};

describe('the linger policy', () => {
  it('sends ready batches immediately when no request is in flight', () => {
    expect(shouldSend(idle)).toBe(true);
    expect(shouldSend({ ...idle, bytesReady: 0 })).toBe(false);
  });

  it.each([
    ['this leader', { ...idle, areAllIdle: false, requestsInFlight: 1, bytesInFlight: 100 }],
    ['another leader', { ...idle, areAllIdle: false }],
    ['this leader since this tick', { ...idle, requestsInFlight: 1, bytesInFlight: 100 }],
  ])('waits for a full request or the linger time while one is in flight to %s', (_, busy) => {
    expect(shouldSend(busy)).toBe(false);
    expect(shouldSend({ ...busy, bytesReady: limits.targetRpcMessageBytes })).toBe(true);
    expect(shouldSend({ ...busy, lingeredMs: maxLingerMs })).toBe(true);
  });

  it('delays even a full request while the in-flight limit is reached', () => {
    const full = {
      ...idle,
      areAllIdle: false,
      bytesReady: 10 * limits.targetRpcMessageBytes,
      lingeredMs: 1e6,
    };
    expect(shouldSend({ ...full, requestsInFlight: 1_000 })).toBe(false);
    const bytesInFlight = 100 * limits.maxRpcStreamBufferBytes;
    expect(shouldSend({ ...full, requestsInFlight: 1, bytesInFlight })).toBe(false);
  });

  it('allows more in flight to a distant leader, up to the largest window', () => {
    const busy = { ...idle, areAllIdle: false, lingeredMs: maxLingerMs, requestsInFlight: 100 };
    const bytesInFlight = limits.maxRpcWindowBytes / 2;
    expect(shouldSend({ ...busy, bytesInFlight, roundTripMs: 2 })).toBe(false);
    expect(shouldSend({ ...busy, bytesInFlight, roundTripMs: 80 })).toBe(true);
    expect(shouldSend({ ...busy, bytesInFlight: 2 * bytesInFlight, roundTripMs: 900 })).toBe(false);
  });

  it('counts many small batches against the in-flight limit', () => {
    const busy = {
      ...idle,
      areAllIdle: false,
      bytesReady: 10 * limits.targetRpcMessageBytes,
      requestsInFlight: 4,
      bytesInFlight: limits.targetRpcMessageBytes,
    };
    expect(shouldSend({ ...busy, batchesInFlight: 4 })).toBe(true);
    expect(shouldSend({ ...busy, batchesInFlight: 400 })).toBe(false);
  });
});
