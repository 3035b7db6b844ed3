/** A replica was cut for its bad bytes, and the next that its broker hears is that it is eligible. */
import { expect, it } from 'vitest';
import { record } from '../../../proto/metadata/records.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { batch } from '../storage/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const outside = { isr: nodes(1, 3) };
const eligible = { isr: nodes(1), elr: nodes(2, 3) };
const at = (baseOffset: number) => batch({ baseOffset, epoch: 1, payload: 100 });

it.each([
  ['goes where it was in sync meanwhile', { sets: outside, isRefilled: true }, false],
  ['stays while it lacks what it had', { sets: outside, isRefilled: false }, true],
  ['stays where it was eligible before the cut', { sets: eligible, isRefilled: true }, true],
])('its mark %s', async (_, { sets, isRefilled }, isMarked) => {
  const { world, table } = await tableOfNode2();
  const key = { topicId: theTopic, partition: partitionNumber(0) };
  const [log] = await world.run(world.directory.create([key]));
  if (log === undefined) throw new Error('there is a log');
  log.append([at(0), at(1)]);
  await world.run(log.flush());
  await world.run(log.markDamage(offset(1)));
  const before = after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3], sets)));
  await world.run(table.start(before));
  expect(log.logEndOffset).toBe(1);
  if (isRefilled) log.append([at(1)]);
  await world.run(log.flush());

  const later = state([1, 2, 3], { ...eligible, partitionEpoch: partitionEpoch(2) });
  table.apply(after(before, record('partitionChanged', { topicId: theTopic, state: later })));
  expect(log.damage !== undefined).toBe(isMarked);
  table.stop();
});
