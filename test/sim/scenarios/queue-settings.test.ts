import { describe, it } from 'vitest';
import {
  expectBacklogDelayed,
  expectBacklogInKeyOrder,
  expectBacklogReleased,
  expectEndedDelayStaysEnded,
  expectHeldJobsJoinOrder,
  expectLargeBacklogInKeyOrder,
  expectOpenTransactionHeldBack,
  expectPartitionsWaitForBacklog,
  type Interlude,
  interludes,
} from './queue-settings.ts';

const everyInterlude = Object.keys(interludes) as Interlude[];

describe('turning on key order', () => {
  it.each(everyInterlude)('orders the backlog, with %s in between', { tags: 'slow' }, (interlude) =>
    expectBacklogInKeyOrder(interlude),
  );

  it('leaves running jobs with their workers, and makes later jobs and retries wait for them', () =>
    expectHeldJobsJoinOrder('nothing'));

  it.each(everyInterlude.slice(1))(
    'keeps track of jobs that run out of turn through %s',
    { tags: 'slow' },
    (interlude) => expectHeldJobsJoinOrder(interlude),
  );

  it('orders a large backlog of delayed jobs', { tags: 'slow' }, expectLargeBacklogInKeyOrder);

  it('does not bring back a delay that an operator has ended', expectEndedDelayStaysEnded);
});

describe('a queue with a backlog', { tags: 'slow' }, () => {
  it.each(everyInterlude)('runs no job early once delays are on, with %s in between', (interlude) =>
    expectBacklogDelayed(interlude),
  );

  it(
    'releases its jobs, but not its retries, once order and delays are off',
    expectBacklogReleased,
  );

  it.each(['commit', 'abort'] as const)(
    "waits for a transaction's %s once it reads only committed jobs",
    (outcome) => expectOpenTransactionHeldBack(outcome),
  );

  it('keeps its topic from getting partitions if it has key order', expectPartitionsWaitForBacklog);
});
