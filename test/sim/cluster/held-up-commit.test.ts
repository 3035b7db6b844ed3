/** The log of a group loses its followers under a commit, as it mostly does where members commit all the time. */
import { expect, it } from 'vitest';
import { groupPartitionOf, groupsTopicOf } from '../../../broker/group/internal-topic.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { nextRecord } from '../../client/support/next-record.ts';
import { runningCluster } from './calm-cluster.ts';

it('the member keeps its partitions meanwhile, and the commit is done once they are back', async () => {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', partitions: 1 }), 30_000);
  await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
  const options = { group: 'g', topics: ['t'], from: 'earliest' } as const;
  const consumer = client.consumer({ ...options, sessionTimeoutMs: 4_000 });
  const record = await time.complete(nextRecord(consumer[Symbol.asyncIterator]()), 30_000);
  const topic = groupsTopicOf(cluster.image);
  const log = topic?.partitions.get(partitionNumber(groupPartitionOf('g', topic)));
  const followers = cluster.brokers.filter(({ id }) => id !== log?.leader);

  let isCommitted = false;
  for (const node of followers) node.kill();
  void consumer.commit(record).then(() => (isCommitted = true));
  await time.advance(16_000);
  expect([consumer.assignment.length, isCommitted]).toEqual([1, false]);
  for (const node of followers) node.start();
  expect(await time.runUntil(() => isCommitted, 10_000)).toBe(true);
});
