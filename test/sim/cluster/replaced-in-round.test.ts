/** The active controller dies between the promise and the election. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

it('its successor has the answers too, and ends the round that is open, with every record', async () => {
  const controllers = ['controller', 'controller', 'controller'] as const;
  const { world, cluster, client } = await startCluster(
    [...controllers, 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[4, 5, 6]] }), 30_000);
  const producer = client.producer({ acks: 'semi-sync' });
  const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  for (let sent = 0; sent < 3; sent++) await send();
  const state = () => cluster.partitions()[0]?.state;
  const active = cluster.activeController;
  const [leader, ...followers] = cluster.brokers as [SimNode, SimNode, SimNode];

  leader.kill();
  const hasPromised = ({ replicas }: SimNode): boolean =>
    [...replicas].every((replica) => replica.state.metadata?.leader === undefined);
  expect(await time.runUntil(() => followers.some(hasPromised), 5_000)).toBe(true);
  // The first answer is on its way to it.
  active?.kill();
  const opened = state();
  expect([active?.state, opened?.leader]).toEqual(['down', undefined]);

  expect(await time.runUntil(() => state()?.leader !== undefined, 10_000)).toBe(true);
  expect(state()?.leaderEpoch).toBe(opened?.leaderEpoch);
  expect((await send()).offset).toBe(3n);
});
