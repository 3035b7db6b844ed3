import { describe, expect, it } from 'vitest';
import { diffAssignment } from '../../../../client/consumer/core/assignment-change.ts';

describe('diffAssignment', () => {
  it('releases a partition that was assigned again in a later generation', () => {
    const held = new Map([
      ['a', 1],
      ['b', 1],
      ['c', 1],
    ]);
    const assigned = new Map([
      ['a', 1],
      ['b', 4],
      ['d', 4],
    ]);
    expect(diffAssignment(held, assigned)).toEqual({ release: ['b', 'c'], take: ['d'] });
  });
});
