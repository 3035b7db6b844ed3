/** A move that cannot drop a replica, since too few of those that stay are in sync: that one is still needed. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

it.each([
  { acks: 'all', minimum: '2', target: [2, 3], down: [3] },
  { acks: 'all', minimum: '2', target: [2, 3, 5], down: [2, 3] },
  { acks: 'semi-sync', minimum: '1', target: [2, 3], down: [3] },
] as const)(
  'on the way to $target it goes on counting for $acks, also after a restart',
  async ({ acks, minimum, target, down }) => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 200_000);
    const write = () => run(client.producer({ acks }).send({ topic: 't', value: 'v' }));
    const config = { 'min.insync.replicas': minimum };
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    await write();
    for (const id of down) cluster.node(id)?.kill();
    await time.advance(1_500);
    await run(client.admin.reassign({ topic: 't', partition: 0 }, target));
    await time.advance(1_500);
    await write();

    cluster.node(4)?.restart();
    await time.advance(3_000);
    expect(await write()).toMatchObject({ offset: 2n });
    expect(await run(client.admin.reassignments())).toMatchObject([{ waitsFor: down }]);

    for (const id of down) cluster.node(id)?.start();
    await time.advance(3_000);
    expect(cluster.partitions()[0]?.state).toMatchObject({ replicas: target, removing: [] });
  },
);
