/** A move that cannot drop a replica, since too few of those that stay are in sync: that one is still needed. */
import { expect, it } from 'vitest';
import { runningCluster } from './calm-cluster.ts';

it.each([
  { target: [2, 3], down: [3] },
  { target: [2, 3, 5], down: [2, 3] },
])('on the way to $target it is let in again after a restart', async ({ target, down }) => {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'broker', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 200_000);
  const write = () => run(client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' }));
  const state = () => cluster.partitions()[0]?.state;
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  await write();
  for (const id of down) cluster.node(id)?.kill();
  await time.advance(1_500);
  await run(client.admin.reassign({ topic: 't', partition: 0 }, target));
  await time.advance(1_500);
  await write();

  cluster.node(4)?.restart();
  await time.advance(3_000);
  expect(await write()).toMatchObject({ offset: 2n });
  expect(state()).toMatchObject({ adding: [], removing: [4] });

  for (const id of down) cluster.node(id)?.start();
  await time.advance(3_000);
  expect(state()).toMatchObject({ replicas: target, removing: [] });
});
