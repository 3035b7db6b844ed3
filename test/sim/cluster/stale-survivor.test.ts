/** A quorum that is recovered with a controller which knows less than the lost ones did of who was in sync. */
import { expect, it } from 'vitest';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

const records = 5;

/** All records are on two of three brokers; the third, which has none, is the first to come back. */
async function firstIsBehind() {
  const { world, cluster } = createCluster([
    'controller',
    'controller',
    'controller',
    'broker',
    'broker',
    'broker',
  ]);
  const { time } = world;
  const [survivor, ...others] = cluster.nodes.filter(({ isVoter }) => isVoter);
  if (survivor === undefined) throw new Error('there are three controllers');
  for (const node of cluster.nodes) node.start();
  await time.advance(3_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  const topic = { name: 't', partitions: 1, replicationFactor: 3 };
  await time.complete(client.admin.createTopic(topic), 30_000);
  await time.advance(2_000);
  const [place] = cluster.partitions();
  if (place === undefined) throw new Error('the topic is there');

  survivor.kill();
  const brokers = cluster.nodes.filter(({ isBroker }) => isBroker);
  const [behind] = brokers.filter(({ id }) => id !== place.state.leader);
  behind?.kill();
  await time.advance(3_000);
  const producer = client.producer({ acks: 'all' });
  for (let sent = 0; sent < records; sent++)
    await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  // Their watermarks are on their disks.
  await time.advance(10_000);
  for (const broker of brokers) broker.kill();
  for (const node of others) node.loseDisk();
  await time.complete(recoverQuorumFrom(cluster, survivor), 30_000);

  survivor.start();
  behind?.start();
  return {
    time,
    producer,
    startOthers: () => {
      for (const broker of brokers) broker.start();
    },
    ends: () => brokers.map(({ id }) => cluster.replica(id, place.topic.topicId, 0)?.log.endOffset),
  };
}

it('a replica that was left behind does not lead because it is the first to come back', async () => {
  const { time, startOthers, ends } = await firstIsBehind();
  await time.advance(3_000);
  startOthers();
  await time.advance(20_000);
  expect(ends()).toEqual([records, records, records]);
});

it('replicas with more that come back too late follow the one that leads by then', async () => {
  const { time, producer, startOthers, ends } = await firstIsBehind();
  await time.advance(40_000);
  startOthers();
  await time.advance(20_000);
  await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  expect(ends()).toEqual([1, 1, 1]);
});
