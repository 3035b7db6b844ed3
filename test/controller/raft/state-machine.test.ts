import { describe, expect, it } from 'vitest';
import { StateMachineDriver } from '../../../controller/raft/state-machine.ts';
import { snapshotSizes } from '../../../controller/raft/timing.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { runToEnd } from '../../../proto/model/steps.ts';

/** Applies 100-byte entries to a state of constant size, and returns the snapshot indexes. */
function snapshotIndexes(stateBytes: number, entries: number): number[] {
  const data = new Uint8Array(stateBytes);
  const stateMachine = { apply() {}, restore() {}, snapshot: () => [data] };
  const driver = new StateMachineDriver(stateMachine, snapshotSizes.everyBytes);
  const head = { index: logIndex(0), term: term(1), voters: [], bytes: stateBytes, checksum: 0 };
  driver.restore({ ...head, data });
  const body = { kind: 'command', data: new Uint8Array(68) } as const;
  const taken: number[] = [];
  for (let index = 1; index <= entries; index++) {
    driver.apply([{ index: logIndex(index), term: term(1), body }]);
    const steps = driver.maybeSnapshot();
    const snapshot = steps && runToEnd(steps);
    if (snapshot !== undefined) taken.push(snapshot.index);
  }
  return taken;
}

describe('StateMachineDriver', () => {
  it('snapshots every 20,000 entries even below the byte threshold', () => {
    expect(snapshotIndexes(5_000_000, 40_000)).toEqual([20_000, 40_000]);
  });

  it('snapshots once the log outgrows the last snapshot and has at least 1,000 entries', () => {
    expect(snapshotIndexes(250_000, 5_000)).toEqual([2_500, 5_000]);
    expect(snapshotIndexes(1_000, 2_000)).toEqual([1_000, 2_000]);
  });
});
