import { describe, expect, it } from 'vitest';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { StatePool } from '../../../proto/metadata/state-pool.ts';
import { withStateQuota } from '../../support/state-pools.ts';

/** A pool of 6,400 bytes. `fill` takes all that a principal may. */
function createPool(image = emptyImage) {
  const pool = new StatePool({
    kind: 'locks',
    name: '__locks/0',
    image: () => image,
    heapBytes: 32 * 6_400,
  });
  const fill = (owner: string): number => {
    const bytes = pool.roomOf(owner);
    pool.replace(undefined, { owner, bytes });
    return bytes;
  };
  return { pool, fill };
}

describe('StatePool', () => {
  it('gives a principal half, and keeps the last eighth for small ones', () => {
    expect('abcdefghijk'.split('').map(createPool().fill)).toEqual([
      3_200,
      2_400,
      ...Array<number>(8).fill(100),
      0,
    ]);
  });

  it('lets the anonymous principal use everything', () => {
    expect(createPool().fill('anonymous')).toBe(6_400);
  });

  it("prefers a principal's own quota to the default one", () => {
    const { fill } = createPool(withStateQuota(withStateQuota(emptyImage, '*', 10), 'a', 75));
    expect([fill('a'), fill('b')]).toEqual([4_800, 640]);
  });

  it('refuses new entries before it refuses the growth of existing ones', () => {
    const { pool } = createPool();
    expect(pool.refusal('a', 3_000, 'new')?.code).toBe('STATE_QUOTA_EXCEEDED');
    expect(pool.refusal('a', 3_000, 'more')).toBeUndefined();
  });

  it('names the limit that would have to be raised', () => {
    const { pool, fill } = createPool();
    fill('a');
    expect(() => pool.check('a', 1, 'more')).toThrow(
      /"a" would hold 3201 bytes .* __locks\/0.* 3200; .* quota of 50%/,
    );
    expect(() => pool.check('b', 3_000, 'more')).toThrow(/2400; .* heap limit/);
  });
});
