import { describe, expect, it } from 'vitest';
import { planFlush, stickyJournalRounds } from '../../../../broker/storage/core/flush-plan.ts';

describe('planFlush', () => {
  it('uses the write-ahead journal only for many small writes', () => {
    const share = (bytes: number) => ({ files: 1, bytes, inPlaceOnly: false, isWritten: true });
    const many = (bytes: number) => Array.from({ length: 50 }, () => share(bytes));
    expect(planFlush([share(10), share(10)], 0).method).toBe('in-place');
    expect(planFlush(many(10_000), 0).method).toBe('journal');
    expect(planFlush(many(8_000_000), 3)).toEqual({ method: 'in-place', journalRoundsLeft: 0 });
  });

  it('keeps using the write-ahead journal for a while after a flush of many files', () => {
    const share = { files: 1, bytes: 10, inPlaceOnly: false, isWritten: true };
    let plan = planFlush(
      Array.from({ length: 50 }, () => share),
      0,
    );
    let rounds = 0;
    for (; plan.method === 'journal'; rounds++) plan = planFlush([share], plan.journalRoundsLeft);
    expect(rounds).toBe(1 + stickyJournalRounds);
    expect(planFlush([share], plan.journalRoundsLeft).method).toBe('in-place');
  });
});
