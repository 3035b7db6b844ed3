import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  compareTail,
  type EpochView,
  lastEpoch,
  truncationPoint,
} from '../../../../broker/replication/core/divergence.ts';
import type { EpochStart } from '../../../../broker/storage/core/epoch-history.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';

/** Builds a log from a list of epochs, one per record. */
const log = (epochs: readonly number[]): EpochView => {
  const history: EpochStart[] = [];
  for (const [index, epoch] of epochs.entries()) {
    if (history.at(-1)?.epoch === epoch) continue;
    history.push({ epoch: leaderEpoch(epoch), startOffset: offset(index) });
  }
  return { epochs: history, logEndOffset: offset(epochs.length) };
};

/** Compares and truncates until the logs agree. Returns the remaining log and the round trips. */
function reconcile(follower: readonly number[], leader: readonly number[]) {
  let left = [...follower];
  for (let rounds = 1; rounds < 20; rounds++) {
    const view = log(left);
    const response = compareTail(log(leader), lastEpoch(view), view.logEndOffset);
    if (response.kind === 'agree') return { left, rounds };
    const to = truncationPoint(view, response.at);
    expect(to).toBeLessThan(left.length);
    left = left.slice(0, to);
  }
  throw new Error('the logs did not converge');
}

const rising = (a: number, b: number) => a - b;

/** Two logs that share a prefix and then have epochs of their own: each epoch has one leader. */
const twoLogs = fc
  .record({
    common: fc.array(fc.integer({ min: 0, max: 3 }), { maxLength: 6 }),
    leader: fc.array(fc.integer({ min: 2, max: 5 }), { maxLength: 6 }),
    follower: fc.array(fc.integer({ min: 2, max: 5 }), { maxLength: 6 }),
  })
  .map(({ common, leader, follower }) => {
    const shared = common.sort(rising);
    const least = shared.at(-1) ?? 0;
    // Even epochs were written by one branch, odd ones by the other.
    const local = (epochs: number[]) => epochs.map((epoch) => least + 2 * epoch).sort(rising);
    const other = (epochs: number[]) => epochs.map((epoch) => least + 2 * epoch + 1).sort(rising);
    return {
      common: shared,
      leader: [...shared, ...local(leader)],
      follower: [...shared, ...other(follower)],
    };
  });

describe('log divergence between follower and leader', () => {
  it("an empty follower log does not diverge if it starts at or before the leader's log end", () => {
    const leader = log([1, 1, 1]);
    for (const at of [0, 2, 3]) {
      expect(compareTail(leader, undefined, offset(at))).toEqual({ kind: 'agree' });
    }
    const beyond = { kind: 'diverged', at: { epoch: undefined, endOffset: 3 } };
    expect(compareTail(leader, undefined, offset(4))).toEqual(beyond);
  });

  it('a follower does not truncate to the end of an epoch it lacks, which may be inside a batch', () => {
    // The leader has epoch 3 up to offset 16. The follower has epoch 1 up to 20, then led epoch 4.
    const leader = log([
      ...Array.from({ length: 5 }, () => 1),
      ...Array.from({ length: 11 }, () => 3),
    ]);
    const follower = log([...Array.from({ length: 20 }, () => 1), 4, 4]);
    expect(
      truncationPoint(follower, { epoch: leaderEpoch(3), endOffset: leader.logEndOffset }),
    ).toBe(20);
    expect(truncationPoint(follower, { epoch: leaderEpoch(1), endOffset: offset(5) })).toBe(5);
  });

  it('repeated truncation ends at exactly the common prefix', async () => {
    await fc.assert(
      fc.property(twoLogs, ({ common, leader, follower }) => {
        expect(reconcile(follower, leader).left).toEqual(common);
      }),
    );
  });

  it('a follower that is merely behind truncates nothing', () => {
    expect(reconcile([1, 1, 2], [1, 1, 2, 2, 3])).toEqual({ left: [1, 1, 2], rounds: 1 });
  });

  it('finding the common prefix takes several rounds after fast leader changes (KIP-279)', () => {
    const { left, rounds } = reconcile([1, 2, 2, 4, 4], [1, 3, 3, 5, 5]);
    expect(left).toEqual([1]);
    expect(rounds).toBeGreaterThan(1);
  });

  it('a longer tail of the same epoch is truncated to the end of that epoch', () => {
    expect(reconcile([1, 1, 1], [1, 2]).left).toEqual([1]);
  });
});
