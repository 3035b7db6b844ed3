/** A replica that is opened again after a full disk while its verified epoch is on the way to that disk. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from '../storage/batches.ts';
import { created } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

it('counts the epoch as verified only once it survives a loss of power', async () => {
  const { world, table, told } = await tableOfNode2({ reserveBytes: 0 });
  await world.run(table.start(created));
  const { capacityBytes } = world.disk;
  world.disk.capacityBytes = 0;
  // Room is looked for every five seconds: the next time, the commit below is under way.
  await world.settle(3_500);
  const [former] = table.replicas();
  if (former === undefined) throw new Error('the replica is hosted');
  world.stores.flushMs = 2_000;
  former.step({ kind: 'leader-reachable', node: nodeId(1) });
  const at = { stream: former.state.streams, leaderEpoch: leaderEpoch(1) };
  const none = offset(0);
  const answer = { kind: 'start', from: none, epochStart: none, watermark: none } as const;
  former.step({ kind: 'stream-answered', ...at, answer });
  const bytes = batch({ baseOffset: 0, epoch: 1 });
  former.takeReplicated({ ...at, baseOffset: none, bytes, watermark: none });
  expect(told).toContain('DISK_FULL');

  world.disk.capacityBytes = capacityBytes;
  await world.time.runUntil(() => ![undefined, former].includes([...table.replicas()][0]), 10_000);
  expect([...table.replicas()].map(({ state }) => state.verifiedEpoch)).toEqual([1]);
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.directory.get(former)?.verifiedEpoch).toBe(1);
});
