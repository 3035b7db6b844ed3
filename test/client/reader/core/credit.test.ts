import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { decideGrants } from '../../../../client/reader/core/credit.ts';

describe('fetch flow-control credit', () => {
  it('never exceeds the prefetch limit by more than an eighth, including buffered bytes', async () => {
    const stream = fc.record({
      credit: fc.integer({ min: -500, max: 5_000 }),
      roundTripMs: fc.nat(20),
    });
    const streams = fc.array(stream, { minLength: 1, maxLength: 5 });
    await fc.assert(
      fc.property(
        streams,
        fc.nat(10_000),
        fc.integer({ min: 1, max: 20_000 }),
        (all, queued, max) => {
          const before = all.reduce((sum, entry) => sum + Math.max(0, entry.credit), queued);
          const grants = decideGrants(all, max, queued);
          for (const { stream: granted, bytes } of grants) {
            expect(bytes).toBeGreaterThan(0);
            granted.credit += bytes;
          }
          const after = all.reduce((sum, entry) => sum + Math.max(0, entry.credit), queued);
          const beyond = max / 8 + all.length;
          expect(after).toBeLessThanOrEqual(Math.max(before, max) + beyond);
        },
      ),
    );
  });

  it('is granted to a waiting stream even if an idle stream holds all of it', () => {
    const idle = { credit: 10_000, roundTripMs: 0 };
    const starved = { credit: 0, roundTripMs: 0 };
    const [grant, ...more] = decideGrants([idle, starved], 10_000, 0);
    expect(grant?.stream).toBe(starved);
    expect(grant?.bytes).toBeGreaterThan(0);
    expect(more).toHaveLength(0);
  });

  it('is returned to a distant broker in small steps, as far as the buffer has room', () => {
    const grants = (roundTripMs: number) =>
      decideGrants([{ credit: 8_000, roundTripMs }], 10_000, 1_000).map(({ bytes }) => bytes);
    expect([grants(2), grants(80)]).toEqual([[], [1_000]]);
  });

  it('is fully restored after a batch larger than the prefetch limit is consumed', () => {
    const overdrawn = { credit: 256_000 - 530_000, roundTripMs: 0 };
    const [grant] = decideGrants([overdrawn], 256_000, 0);
    expect(overdrawn.credit + (grant?.bytes ?? 0)).toBe(256_000);
  });

  it('is granted to every stream that has run out once the buffer is empty', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 8 }),
        fc.integer({ min: 8, max: 10_000 }),
        (count, max) => {
          const streams = Array.from({ length: count }, () => ({ credit: 0, roundTripMs: 0 }));
          expect(decideGrants(streams, max, 0)).toHaveLength(count);
        },
      ),
    );
  });
});
