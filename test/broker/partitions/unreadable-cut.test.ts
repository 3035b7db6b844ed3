/** A follower that has to cut its log behind a place that the disk cannot read. */
import { expect, it } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { failWith } from '../../../proto/ports/memory/disk-faults.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { batch } from '../log/batches.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('takes no part until the place was found, and is then filled again', async () => {
  const { world, table, told } = await tableOfNode2({ reserveBytes: 0, tailCacheBytes: 0 });
  const before = clusterOf(1, 2, 3);
  await world.run(table.start(before));
  table.apply(after(before, topicWith(state([1, 2, 3]))));
  await world.run(table.settled());
  const [follower] = table.drivers();
  if (follower === undefined) throw new Error('the replica is hosted');
  for (const baseOffset of [0, 1, 2, 3]) {
    follower.log.append([batch({ baseOffset, payload: 600 })]);
    await world.settle();
  }
  const isBad = ({ kind = '', path = '', bytes = 0, position = 0 }): boolean =>
    kind === 'read' && path.endsWith('.log') && position <= 900 && position + bytes > 900;
  world.disk.faults.add(isBad, failWith('EIO'));

  await world.run(follower.log.truncate(offset(3), false));
  expect(follower.state.role).toMatchObject({ kind: 'stopped', why: 'log-failed' });
  expect(told).toContain('DAMAGED_LOG');
  await world.settle(10_000);
  await world.run(table.settled());
  expect(world.directory.get(follower)?.damage).toMatchObject({ at: 1 });
  table.stop();
});
