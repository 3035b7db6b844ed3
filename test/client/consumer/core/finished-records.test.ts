import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  decodeFinished,
  encodeFinished,
  maxLookAhead,
} from '../../../../client/consumer/core/finished-records.ts';
import { formatCommitMetadata } from '../../../../client/consumer/offset-committer.ts';

describe('finished-record encoding', () => {
  it('round-trips any records within the look-ahead limit', async () => {
    await fc.assert(
      fc.property(
        fc.nat(),
        fc.array(fc.nat(maxLookAhead - 1), { size: 'medium' }),
        (base, distances) => {
          const records = new Map(
            distances.map((distance) => [base * 1_000 + distance, distance >> 11]),
          );
          expect(decodeFinished(encodeFinished(records))).toEqual(records);
        },
      ),
    );
  });

  it('drops the newest records rather than exceed the metadata limit', () => {
    const records = Array.from({ length: 2_000 }, (_, at) => [at, at] as const);
    const text = encodeFinished(new Map(records));
    expect(
      formatCommitMetadata(100_000, { epoch: 1e14, from: 1e14 }, text).length,
    ).toBeLessThanOrEqual(4_096);
    const kept = [...decodeFinished(text)];
    expect(kept.length).toBeGreaterThan(300);
    expect(kept).toEqual(records.slice(0, kept.length));
  });

  it.each(['', '1@1', '-1@1:AQ', '1@1:AQ x'])('reads %j as nothing finished', (text) => {
    expect(decodeFinished(text).size).toBe(0);
  });
});
