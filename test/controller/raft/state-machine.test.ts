/** When a snapshot is due. */
import { expect, it } from 'vitest';
import { StateMachineDriver } from '../../../controller/raft/state-machine.ts';
import { snapshotSizes } from '../../../controller/raft/timing.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';

/** The indexes of the snapshots of a state that keeps its size, over entries that count for 100 bytes each. */
function takenOf(stateBytes: number, entries: number): number[] {
  const data = new Uint8Array(stateBytes);
  const machine = { apply() {}, restore() {}, snapshot: () => data };
  const driver = new StateMachineDriver(machine, snapshotSizes.everyBytes);
  const head = { index: logIndex(0), term: term(1), voters: [], bytes: stateBytes, checksum: 0 };
  driver.restore({ ...head, data });
  const body = { kind: 'command', data: new Uint8Array(68) } as const;
  const taken: number[] = [];
  for (let index = 1; index <= entries; index++) {
    driver.apply([{ index: logIndex(index), term: term(1), body }]);
    const snapshot = driver.maybeSnapshot();
    if (snapshot !== undefined) taken.push(snapshot.index);
  }
  return taken;
}

it('small entries lead to one by their number, long before their bytes would', () => {
  expect(takenOf(5_000_000, 40_000)).toEqual([20_000, 40_000]);
});

it('a start replays no more than it restores, or a thousand entries', () => {
  expect(takenOf(250_000, 5_000)).toEqual([2_500, 5_000]);
  expect(takenOf(1_000, 2_000)).toEqual([1_000, 2_000]);
});
