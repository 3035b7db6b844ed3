import { describe, it } from 'vitest';
import {
  expectAbortRebuilt,
  expectFolderKept,
  expectNeverCreatedLogToLead,
  expectNoElectionOfLostLog,
  expectOlderStoreNoticed,
  expectTailKeptWithoutActiveFlag,
  type Loss,
  losses,
} from './lost-logs.ts';

describe.each([1, 2] as const)(
  'a broker that has lost track of a log, at feature level %i',
  (level) => {
    it.each(Object.keys(losses) as Loss[])('is not elected if the log has %s', (loss) =>
      expectNoElectionOfLostLog(loss, level),
    );

    it('keeps the records of a folder whose row is gone', () => expectFolderKept(level));

    it('is suspect if its store is from before the log was created', () =>
      expectOlderStoreNoticed(level));

    it('keeps the records past the checkpoint end if the active flag is gone', () =>
      expectTailKeptWithoutActiveFlag(level));

    it('leads a partition whose log it never got to create', () =>
      expectNeverCreatedLogToLead(level));
  },
);

describe('a broker whose row of an aborted transaction has a damaged key', () => {
  it('still hides the aborted records', expectAbortRebuilt);
});
