/** A planned move between nodes that are far apart, under writes that never pause. */
import { expect, it } from 'vitest';
import { connectClient, createCluster } from '../scenarios/setup.ts';

it('ends with the successor as the leader, though the round opens after more than a second', async () => {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker'], undefined, {
    sessionMs: 10_000,
    heartbeatMs: 1_000,
  });
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  // The second partition is for the link that the leader would have to dial first.
  const assignment = [
    [2, 3],
    [3, 2],
  ];
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  network.setDefaultDelay({ latencyMs: 400, jitterMs: 0 });
  const write = (): void => {
    void client.producer({ acks: 'all' }).send({ topic: 't', partition: 0, value: 'v' });
    time.clock.after(100, write);
  };
  write();
  await time.advance(3_000);
  const state = () => cluster.partitions()[0]?.state;
  const before = state()?.leaderEpoch ?? 0;
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 3 }), 30_000);
  await time.advance(5_000);
  expect(state()).toMatchObject({ leader: 3, leaderEpoch: before + 1 });
});
