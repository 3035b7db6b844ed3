/** A replica that can lead no more when its promise has it elected: nobody else leads until it resigns. */
import { expect, it } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { created, electedWith, opened } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const elected = electedWith(2, [2, 3]);

/** It has promised, and the last batch of the former leader is not written yet. */
async function promised() {
  const node = await tableOfNode2({ reserveBytes: 0 });
  await node.world.run(node.table.start(created));
  const [driver] = node.table.replicas();
  if (driver === undefined) throw new Error('the replica is hosted');
  driver.log.append([batch({ baseOffset: 0, epoch: 1 })]);
  node.table.apply(opened);
  expect(driver.state.role.kind).toBe('promised');
  return { ...node, driver };
}

it('resigns if its disk became full', async () => {
  const { world, table, driver, resigned } = await promised();
  world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC'));
  await world.settle();
  expect(driver.state.role.kind).toBe('stopped');
  table.apply(elected);
  expect(resigned).toEqual([2]);
  table.stop();
});

it('resigns if bad bytes were found in its log', async () => {
  const { world, table, driver, resigned } = await promised();
  await world.run(driver.log.markDamage(offset(0)));
  table.apply(elected);
  await world.run(table.settled());
  expect([...table.replicas()]).toEqual([]);
  expect(resigned).toEqual([2]);
  table.stop();
});
