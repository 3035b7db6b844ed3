/** A follower that has to cut its log behind a place that the disk cannot read, or has lost. */
import { expect, it } from 'vitest';
import { type LogKey, logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { failWith } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import type { LogWorld } from '../storage/log-world.ts';
import { tableOfNode2 } from './table-of-node2.ts';

/** In the second batch. */
const badByte = 900;

function makeUnreadable({ disk }: LogWorld): void {
  const isBad = ({ kind = '', path = '', bytes = 0, position = 0 }): boolean =>
    kind === 'read' && path.endsWith('.log') && position <= badByte && position + bytes > badByte;
  disk.faults.add(isBad, failWith('EIO'));
}

async function shorten(world: LogWorld, key: LogKey): Promise<void> {
  await world.settle(20_000); // The log rests.
  truncateFile(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, badByte);
}

it.each([
  ['cannot be read', makeUnreadable],
  ['is gone', shorten],
])('takes no part until the place that %s was found', async (_, spoil) => {
  const { world, table, told } = await tableOfNode2({ reserveBytes: 0, tailCacheBytes: 0 });
  const before = clusterOf(1, 2, 3);
  await world.run(table.start(before));
  table.apply(after(before, topicWith(state([1, 2, 3]))));
  await world.run(table.settled());
  const [follower] = table.replicas();
  if (follower === undefined) throw new Error('the replica is hosted');
  for (const baseOffset of [0, 1, 2, 3]) {
    follower.log.append([batch({ baseOffset, payload: 600 })]);
    await world.settle();
  }
  await spoil(world, follower);

  await world.run(follower.log.truncate(offset(3), false));
  expect(follower.state.role).toMatchObject({ kind: 'stopped', why: 'log-failed' });
  expect(told).toContain('DAMAGED_LOG');
  await world.settle(10_000);
  await world.run(table.settled());
  expect(world.directory.get(follower)?.damage).toMatchObject({ at: 1 });
  table.stop();
});
