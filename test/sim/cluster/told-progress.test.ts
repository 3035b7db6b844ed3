/** What a description tells of a follower is what the metrics tell. */
import { expect, it } from 'vitest';
import { measureProgress } from '../../../broker/api/admin/descriptions.ts';
import { measurementDeadline } from '../../../broker/replication/lag-measurement.ts';
import { startCluster } from '../scenarios/setup.ts';

it('one that copies below the start of the epoch lacks the rest, not the whole log', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  const config = { 'min.insync.replicas': 1 };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
  const producer = client.producer({ acks: 'all' });
  await run(producer.send({ topic: 't', value: Buffer.alloc(100_000) }));
  cluster.node(3)?.kill();
  await run(producer.send({ topic: 't', value: 'missed' }));
  cluster.node(2)?.kill();
  cluster.node(2)?.start();
  await world.time.advance(3_000);
  cluster.node(3)?.start();
  const [leader] = cluster.node(2)?.replicas ?? [];
  const isHeard = () =>
    leader?.state.role.kind === 'leader' && leader.state.role.followers.size > 0;
  for (let ms = 0; ms < 5_000 && !isHeard(); ms++) await world.time.advance(1);
  const [[, follower] = []] = await run(
    measureProgress([leader], measurementDeadline(world.time.clock, 3_000)),
  );
  expect(follower).toMatchObject({ nodeId: 3, logEnd: 1, storedEnd: 1 });
  expect(follower?.lagBytes).toSatisfy((bytes: number) => bytes > 0 && bytes < 1_000);
});
