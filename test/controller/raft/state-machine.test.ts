import { describe, expect, it } from 'vitest';
import { StateMachineDriver } from '../../../controller/raft/state-machine.ts';
import { snapshotSizes } from '../../../controller/raft/timing.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { runToEnd } from '../../../proto/model/primitives/steps.ts';

/** Applies 100-byte entries to a state of constant size, and returns the snapshot indexes. */
function snapshotIndexes(stateBytes: number, entries: number, { from = 0, perStep = 1 } = {}) {
  const data = new Uint8Array(stateBytes);
  const stateMachine = { apply() {}, restore() {}, snapshot: () => [data] };
  const driver = new StateMachineDriver(stateMachine, snapshotSizes.everyBytes);
  const head = { index: logIndex(from), term: term(1), voters: [], bytes: stateBytes, checksum: 0 };
  driver.restore({ ...head, data });
  const body = { kind: 'command', data: new Uint8Array(68) } as const;
  const taken: number[] = [];
  for (let index = from + 1; index <= entries; index++) {
    driver.apply([{ index: logIndex(index), term: term(1), body }]);
    const steps = index % perStep === 0 ? driver.maybeSnapshot() : undefined;
    const snapshot = steps && runToEnd(steps);
    if (snapshot !== undefined) taken.push(snapshot.index);
  }
  return taken;
}

describe('StateMachineDriver', () => {
  it('snapshots every 20,000 entries even below the byte threshold', () => {
    expect(snapshotIndexes(5_000_000, 40_000)).toEqual([20_000, 40_000]);
  });

  it('snapshots at the next multiple of 1,000 entries once the log outgrows the last snapshot', () => {
    expect(snapshotIndexes(250_000, 6_000)).toEqual([3_000, 6_000]);
    expect(snapshotIndexes(1_000, 2_000)).toEqual([1_000, 2_000]);
  });

  it('snapshots at the same entries however many are committed at once', () => {
    expect(snapshotIndexes(250_000, 7_000, { perStep: 333 })).toEqual([3_000, 6_000]);
  });

  it('falls in step with members whose last snapshot was at another entry', () => {
    expect(snapshotIndexes(250_000, 23_000, { from: 16_123 })).toEqual([19_000, 20_000, 23_000]);
  });
});
