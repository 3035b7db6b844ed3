import { describe, expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { type DerivedState, DerivedStateChecker, type ScannedBatch } from './derived-state.ts';

const batch = (at: number, epoch: number): ScannedBatch => ({
  baseOffset: offset(at),
  leaderEpoch: epoch,
  producerId: 7,
});

const derivedState = (
  overrides: Partial<DerivedState<ScannedBatch>> = {},
): DerivedState<ScannedBatch> => ({
  history: [
    { epoch: leaderEpoch(1), startOffset: offset(0) },
    { epoch: leaderEpoch(2), startOffset: offset(3) },
  ],
  checkSequence: ({ baseOffset }) => ({
    kind: 'duplicate',
    baseOffset,
    endOffset: offset(baseOffset + 1),
  }),
  ...overrides,
});

function scannedLog(): DerivedStateChecker<ScannedBatch> {
  const log = new DerivedStateChecker<ScannedBatch>();
  for (const header of [batch(0, 1), batch(2, 1), batch(3, 2)]) log.add(header);
  return log;
}

describe('DerivedStateChecker', () => {
  it('passes when epoch history and producer state match the log', () => {
    expect(() => scannedLog().expectSame('here', derivedState())).not.toThrow();
  });

  it('fails when an epoch is missing from the history', () => {
    const history = [{ epoch: leaderEpoch(1), startOffset: offset(0) }];
    expect(() => scannedLog().expectSame('here', derivedState({ history }))).toThrow(
      'epoch 2 begins at 3',
    );
  });

  it("fails when a producer's last batch is not recognized as a duplicate", () => {
    const checkSequence = () => ({ kind: 'fresh' as const });
    expect(() => scannedLog().expectSame('here', derivedState({ checkSequence }))).toThrow(
      'producer-state',
    );
  });
});
