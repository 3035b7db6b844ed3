/** What is left of a partition that goes on by itself with the longest log (`unclean.recovery=longest`). */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

const records = 5;

it('a replica that has led last and lost its files does not win over one that has records', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 3_000);
  const { time } = world;
  const producer = client.producer({ acks: 'all' });
  const config = { 'min.insync.replicas': '1', 'unclean.recovery': 'longest' };
  for (const name of ['t', 'other']) {
    const topic = { name, partitions: 1, replicationFactor: 2, config };
    await time.complete(client.admin.createTopic(topic), 30_000);
    for (let sent = 0; sent < records; sent++)
      await time.complete(producer.send({ topic: name, value: 'v' }), 30_000);
  }
  const find = () => cluster.partitions().find(({ topic }) => topic.name === 't');
  const topicId = find()?.topic.topicId ?? '';
  const leader = cluster.node(find()?.state.leader ?? 0);
  const other = cluster.brokers.find((node) => node !== leader);
  if (leader === undefined || other === undefined) throw new Error('there are two brokers');

  other.kill();
  await time.advance(3_000);
  leader.restart();
  await time.advance(10_000);
  leader.kill();
  const files = leader.disk.mount(time.clockFor('hand'));
  await time.complete(files.removeTree(`/data/logs/${topicId}-0`), 1_000);
  leader.start();
  other.start();
  await time.advance(20_000);
  const ends = cluster.brokers.map(({ id }) => cluster.replica(id, topicId, 0)?.log.endOffset);
  expect(ends).toEqual([records, records]);
});

it('nor does one whose files went while it ran', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    3_000,
  );
  const { time } = world;
  const producer = client.producer({ acks: 'all' });
  const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  const config = { 'min.insync.replicas': '1', 'unclean.recovery': 'longest' };
  const topic = { name: 't', partitions: 1, replicationFactor: 3, config };
  await time.complete(client.admin.createTopic(topic), 30_000);
  for (let sent = 0; sent < records; sent++) await send();
  const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
  const leaderNow = () => cluster.node(cluster.partitions()[0]?.state.leader ?? 0);
  const stale = leaderNow();
  stale?.kill();
  await time.advance(20_000);
  const leader = leaderNow();
  const emptied = cluster.brokers.find((node) => node !== leader && node !== stale);
  if (stale === undefined || leader === undefined || emptied === undefined)
    throw new Error('there are three brokers');

  const files = emptied.disk.mount(time.clockFor('hand'));
  await time.complete(files.removeTree(`/data/logs/${topicId}-0`), 1_000);
  await send();
  await time.runUntil(() => cluster.replica(emptied.id, topicId, 0)?.log.endOffset === 0, 20_000);
  leader.loseDisk();
  await time.advance(3_000);
  leader.start();
  stale.start();
  await time.advance(10_000);
  const ends = cluster.brokers.map(({ id }) => cluster.replica(id, topicId, 0)?.log.endOffset);
  expect(ends).toEqual([records, records, records]);
});
