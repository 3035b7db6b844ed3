/** A replica that has found bad bytes in its log, and whose partition has lost all others before it was filled again. */
import { expect, it } from 'vitest';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { startCluster } from '../scenarios/setup.ts';

const records = 5;

it('it leads nothing by itself, and an operator may have it lead with what it has', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 3_000);
  const { time } = world;
  const producer = client.producer({ acks: 'all' });
  const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  const config = { 'min.insync.replicas': '1' };
  const topic = { name: 't', partitions: 1, replicationFactor: 2, config };
  await time.complete(client.admin.createTopic(topic), 30_000);
  for (let sent = 0; sent < records; sent++) await send();
  const [place] = cluster.partitions();
  const leaderNow = () => cluster.partitions()[0]?.state.leader;
  const damaged = cluster.node(leaderNow() ?? 0);
  const other = cluster.brokers.find((node) => node !== damaged);
  if (place === undefined || damaged === undefined || other === undefined)
    throw new Error('there are two brokers with a topic');
  const { topicId } = place.topic;
  await time.advance(10_000);
  const path = `/data/logs/${topicId}-0/00000000000000000000.log`;
  flipBit(damaged.disk, path, 8 * (damaged.disk.file(path).size - 5));

  const isOut = (): boolean => cluster.replica(damaged.id, topicId, 0) === undefined;
  await time.runUntil(isOut, 200_000);
  await time.advance(1_000);
  expect(leaderNow()).toBe(other.id);
  expect(isOut()).toBe(true);
  other.loseDisk();
  await time.advance(30_000);
  expect(leaderNow()).toBeUndefined();

  const partition = { topic: 't', partition: 0 };
  const elected = await time.complete(client.admin.elect(partition, { unclean: true }), 30_000);
  expect(elected.candidates).toMatchObject([
    { node: damaged.id, suspect: true, storedEnd: BigInt(records - 1) },
  ]);
  damaged.restart();
  await time.advance(10_000);
  expect(leaderNow()).toBe(damaged.id);
  expect((await send()).offset).toBe(BigInt(records));
});
