import { describe, it } from 'vitest';
import {
  expectBrokerRevealsFork,
  expectChosenHistoryReturns,
  expectCommittedEntriesKept,
  expectForeignChangeHalts,
  expectForkHalts,
  expectQuarantineResumed,
  expectRollbackNoticed,
  expectTieredRecordsKept,
} from './forks.ts';

describe('a voter that is restored from an old copy', { tags: 'slow' }, () => {
  it.each(['metadata', 'handshake', 'broker'] as const)(
    'waits for the others if a voter knows that it once had more (evidence: %s)',
    expectRollbackNoticed,
  );
});

describe('a fork of the metadata', { tags: 'slow' }, () => {
  it('halts every controller, deletes nothing and survives restarts', () => expectForkHalts(false));

  it("does not replace a voter's history with the other side's snapshot", () =>
    expectForkHalts(true));

  it('keeps committed entries that conflict with an election alone', expectCommittedEntriesKept);

  it('is revealed by a committed change of another history', expectForeignChangeHalts);

  it('is revealed by a restarted broker', expectBrokerRevealsFork);

  it.each([2, 3] as const)(
    'ends with the records of the history of node %i, and keeps the others',
    expectChosenHistoryReturns,
  );

  it.each([1, 2] as const)(
    'keeps a copy of the records that the other history replaced in the bucket (%i rounds of writes)',
    expectTieredRecordsKept,
  );

  it('keeps no log of the other history in use after an early shutdown', expectQuarantineResumed);
});
