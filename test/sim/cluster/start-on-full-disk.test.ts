/** A node that was killed on a disk that others have filled, and has something to keep aside at its next start. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { createCluster } from '../scenarios/setup.ts';

it('starts with the room that was kept for its stop', async () => {
  const { world, cluster } = createCluster(['broker,controller']);
  const { time } = world;
  const [node] = cluster.nodes;
  if (node === undefined) throw new Error('there is a node');
  node.start();
  await time.advance(3_000);
  const opening = openClient(cluster.clientRuntime('c'), { brokers: cluster.addresses });
  const client = await time.complete(opening, 30_000);
  const topic = { name: 't', partitions: 1, replicationFactor: 1 };
  await time.complete(client.admin.createTopic(topic), 30_000);
  const producer = client.producer({ acks: 'all' });
  for (let sent = 0; sent < 3; sent++)
    await time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
  const topicId = cluster.partitions()[0]?.topic.topicId;
  node.kill();
  flipBit(node.disk, `/data/logs/${topicId}-0/00000000000000000000.log`, 8 * 30);
  node.disk.capacityBytes = node.disk.usedBytes;
  node.start();
  await time.advance(5_000);
  expect(node.running).toBeDefined();
});
