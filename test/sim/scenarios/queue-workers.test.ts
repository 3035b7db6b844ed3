import { describe, it } from 'vitest';
import {
  expectLossOutlastsFailedLoad,
  expectLossOutlastsRefusals,
  expectLostDeliveryReturns,
  expectOneStart,
  expectOnlyHolderReclaims,
  expectPoisonDiesAlone,
  expectUnclaimedJobReturns,
  expectVerdictsFollowLeader,
} from './queue-workers.ts';

describe('a change of leader', () => {
  it.each([
    ['a graceful rolling restart', 60_000],
    ['a drain of each broker', 5_000],
    ['a frozen leader', 20_000],
  ] as const)('by %s starts each job of %i ms once', { tags: 'slow' }, (disruption, jobMs) =>
    expectOneStart(disruption, jobMs),
  );

  it('lets workers settle and release the jobs that they hold', expectVerdictsFollowLeader);

  it('lets only the holder of a job acknowledge it', { tags: 'slow' }, expectOnlyHolderReclaims);

  it.each([1, 5])(
    "delays only a dead worker's jobs, for the grace period, with %i attempts",
    { tags: 'slow' },
    (attempts) => expectUnclaimedJobReturns(attempts),
  );
});

describe('a job whose delivery is lost in a crash', { tags: 'slow' }, () => {
  it('runs promptly, however many other requests have failed', expectLossOutlastsRefusals);

  it('runs promptly, although its leader could not load at first', expectLossOutlastsFailedLoad);
});

describe('a job', () => {
  it('keeps its attempt if the response that carried it is lost', expectLostDeliveryReturns);

  it.each([1, 5])(
    'that kills its workers is found by halves, with %i attempts',
    { tags: 'slow' },
    (attempts) => expectPoisonDiesAlone(attempts),
  );
});
