/** A controller with a bad row in its quorum log neither votes nor leads (rule B4.12): whoever waits for it is told why. */
import { expect, it } from 'vitest';
import { entryKey, quorumTables } from '../../../controller/raft/store-rows.ts';
import { createCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

it('a controller says that its quorum log is damaged, at each start until it is filled again', async () => {
  const { world, cluster } = createCluster(['controller', 'controller', 'controller']);
  const { time, reached } = world;
  const [damaged, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
  const told = () => [reached.get('quorum-damaged') ?? 0, reached.get('quorum-log-repaired') ?? 0];
  const run = async (...nodes: readonly SimNode[]): Promise<void> => {
    for (const node of nodes) node.start();
    await time.advance(3_000);
    for (const node of nodes) node.kill();
  };
  await run(...cluster.nodes);
  const options = { durability: 'synced', tables: quorumTables } as const;
  const store = await damaged.storage.mount(time.clock).open('/data/meta', options);
  const key = entryKey(2);
  const value = Buffer.from('bad');
  await time.complete(store.commit([{ table: 'quorum-log', key, value }]), 1_000);
  await time.complete(store.close(), 1_000);

  await run(damaged, second);
  expect(told()).toEqual([1, 0]);
  await run(damaged, second, third);
  expect(told()).toEqual([2, 1]);
  await run(damaged, second);
  expect(told()).toEqual([2, 1]);
});
