/** When a snapshot is due. */
import { expect, it } from 'vitest';
import { MetadataMachine } from '../../../controller/metadata-machine.ts';
import { StateMachineDriver, snapshotEntriesMax } from '../../../controller/raft/state-machine.ts';
import { snapshotSizes } from '../../../controller/raft/timing.ts';
import { logIndex, term } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/ports/logger.ts';

it('small entries lead to one by their number, long before their bytes would', () => {
  const driver = new StateMachineDriver(
    new MetadataMachine(silentLogger),
    snapshotSizes.everyBytes,
  );
  const body = { kind: 'command', data: new Uint8Array() } as const;
  const taken: number[] = [];
  for (let index = 1; index <= 2 * snapshotEntriesMax; index++) {
    driver.apply([{ index: logIndex(index), term: term(1), body }]);
    const snapshot = driver.maybeSnapshot();
    if (snapshot !== undefined) taken.push(snapshot.index);
  }
  expect(taken).toEqual([snapshotEntriesMax, 2 * snapshotEntriesMax]);
});
