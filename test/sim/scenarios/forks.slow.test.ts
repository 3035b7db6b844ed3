import { describe, it } from 'vitest';
import {
  expectBrokerRevealsFork,
  expectChosenHistoryReturns,
  expectCommittedEntriesKept,
  expectForkHalts,
  expectRollbackNoticed,
} from './forks.ts';

describe('a voter that is restored from an old copy', () => {
  it('waits for the others if a voter knows that it once had more', expectRollbackNoticed);
});

describe('a fork of the metadata', () => {
  it('halts every controller, deletes nothing and survives restarts', () => expectForkHalts(false));

  it("does not replace a voter's history with the other side's snapshot", () =>
    expectForkHalts(true));

  it('keeps committed entries that conflict with an election alone', expectCommittedEntriesKept);

  it('is revealed by a restarted broker', expectBrokerRevealsFork);

  it.each([2, 3] as const)(
    'ends with the records of the history of node %i, and keeps the others',
    expectChosenHistoryReturns,
  );
});
