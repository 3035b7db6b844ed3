import { describe, it } from 'vitest';
import {
  expectDeletedOffsetsRemoved,
  expectDeletedTopicStaysDenied,
  expectDenialBeforeRecords,
  expectDenialOnEveryBroker,
  expectNeededDenialKept,
  expectNewTopicDenied,
  expectNoPlanAllowsTooMuch,
  expectPromotedRightsKept,
  expectPromotedTopicStaysDenied,
  expectPromotionReconciles,
  expectRefusedSettingBlocks,
  expectRevocationAfterCrash,
  expectUncopiedDenialGrantsNothing,
} from './mirror-switches.ts';

const slow = { tags: 'slow' } as const;

describe('a mirror with ACLs', () => {
  it('copies the denial of a future topic with the prefix that it limits', expectNewTopicDenied);
  it('copies a denial before the records that were written after it', expectDenialBeforeRecords);
  it('holds records back until a distant broker has the denial', slow, expectDenialOnEveryBroker);
  it('revokes what an earlier process copied, and nothing else', slow, expectRevocationAfterCrash);
  it('leaves the rights on a promoted topic alone', slow, expectPromotedRightsKept);
  it('opens no topic that the source has deleted', slow, expectDeletedTopicStaysDenied);
  it('opens no promoted topic that the source denies', slow, expectPromotedTopicStaysDenied);
  it('never allows what the source always denied, wherever it crashes', expectNoPlanAllowsTooMuch);
  it('only forbids while a denial cannot be copied', expectUncopiedDenialGrantsNothing);
  it("keeps a lifted denial that limits this cluster's own allowance", expectNeededDenialKept);
});

describe('a promotion', () => {
  it('copies the last ACLs and settings, except those replaced', expectPromotionReconciles);
  it('fails if a setting cannot be copied, or by force lists it', slow, expectRefusedSettingBlocks);
  it('removes the offsets that the source has deleted', () => expectDeletedOffsetsRemoved(false));
  it('by force also removes deleted offsets', slow, () => expectDeletedOffsetsRemoved(true));
});
