/** A leader's proposal to let a follower in is under way while that finds bad bytes, and cuts its log to be filled again. */
import { expect, it } from 'vitest';
import { startCluster } from '../sim/scenarios/setup.ts';
import { flipBit } from '../support/runtime/disk-damage.ts';

const records = 5;

/** The follower is in the in-sync set without the last record, and does not reach its leader. */
async function letInLate() {
  const running = await startCluster(['controller', 'broker', 'broker'], 3_000);
  const { world, cluster, client } = running;
  const { time, network } = world;
  const [controller, leader, follower] = cluster.nodes;
  if (controller === undefined || leader === undefined || follower === undefined)
    throw new Error('there are three nodes');
  const config = { 'min.insync.replicas': '2', 'replica.lag.time.max.ms': '1000' };
  const topic = { name: 't', assignment: [[leader.id, follower.id]], config };
  await time.complete(client.admin.createTopic(topic), 30_000);
  const producer = client.producer({ acks: 'all' });
  for (let sent = 0; sent < records; sent++)
    await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  const state = () => cluster.partitions()[0]?.state;
  const replica = () => [...follower.replicas][0];
  const path = `/data/logs/${replica()?.topicId}-0/00000000000000000000.log`;

  network.cutBoth(leader.id, follower.id);
  await time.runUntil(() => state()?.isr.length === 1, 30_000);
  await time.advance(100);
  controller.kill();
  network.healAll();
  await time.advance(5_000);
  network.cutBoth(leader.id, follower.id);
  flipBit(follower.disk, path, 8 * (follower.disk.file(path).size - 5));
  await time.runUntil(() => replica()?.state.log.end === records - 1, 200_000);
  controller.start();
  await time.runUntil(() => replica()?.state.metadata?.isr.length === 2, 30_000);
  return { time, network, leader, follower, state, replica };
}

it('stays suspect: it does not lead without what was acknowledged', async () => {
  const { time, network, leader, state, replica } = await letInLate();
  leader.kill();
  await time.advance(5_000);
  expect(state()?.leader).toBeUndefined();

  network.healAll();
  leader.start();
  await time.advance(10_000);
  expect(replica()?.highWatermark).toBe(records);
  expect(replica()?.log.isDamaged).toBe(false);
});

it('until it is filled again, though nothing is committed then', async () => {
  const { time, network, leader, follower, state, replica } = await letInLate();
  network.healAll();
  await time.advance(10_000);
  expect(replica()?.log.isDamaged).toBe(false);
  leader.kill();
  await time.advance(5_000);
  expect(state()?.leader).toBe(follower.id);
});
