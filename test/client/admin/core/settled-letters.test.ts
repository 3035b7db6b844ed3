import { describe, expect, it } from 'vitest';
import { maxOffsetMetadataLength } from '../../../../broker/api/group/group-api.ts';
import { SettledLetters } from '../../../../client/admin/core/settled-letters.ts';

describe('SettledLetters', () => {
  it('merges neighbours, and moves its position over them', () => {
    const settled = new SettledLetters(2, '1,3,note,7-8');
    for (const offset of [5, 6, 10, 2]) settled.add(offset);
    expect([settled.position, settled.metadata]).toEqual([4, '5-8,10']);
    expect([3, 4, 8, 9].map((offset) => settled.has(offset))).toEqual([true, false, true, false]);
    settled.addBelow(6);
    expect([settled.position, settled.metadata]).toEqual([9, '10']);
  });

  it('stops before it outgrows a commit, but always takes the oldest letter', () => {
    const settled = new SettledLetters(0, '');
    let offset = 2 ** 52;
    while (settled.add(offset)) offset += 2;
    expect(settled.metadata.length).toBeLessThanOrEqual(maxOffsetMetadataLength);
    expect([settled.has(offset), settled.add(0)]).toEqual([false, true]);
  });
});
