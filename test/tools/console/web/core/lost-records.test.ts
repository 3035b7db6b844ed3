import { describe, expect, it } from 'vitest';
import { lostRanges, withoutLost } from '../../../../../tools/console/web/core/lost-records.ts';
import { lostRecord } from '../../../../support/lesson-facts.ts';

const lostAt = (...offsets: number[]) => offsets.map((offset) => ({ ...lostRecord, offset }));

describe('lost records of a lesson', () => {
  it('joins consecutive offsets of one epoch into a range', () => {
    const lost = [...lostAt(6, 5, 7, 9), { ...lostRecord, offset: 10, leaderEpoch: 2 }];
    expect(lostRanges(lost).map(({ offset, count }) => [offset, count])).toEqual([
      [5, 3],
      [9, 1],
      [10, 1],
    ]);
  });

  it('keeps a lost offset among the acknowledged ones only if it was acknowledged again', () => {
    expect(
      withoutLost(
        [
          [0, 8],
          [5, 6],
        ],
        lostAt(5, 6, 7),
      ),
    ).toEqual([
      [0, 5],
      [5, 6],
    ]);
  });
});
