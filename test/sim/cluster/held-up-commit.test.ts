/** The log of a group loses its followers under a commit, as it mostly does where members commit all the time. */
import { expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { coordinatorPartition } from '../../../broker/coordinator/runtime/coordinator-runtime.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { nextRecord } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

it('the member keeps its partitions meanwhile, and the commit is done once they are back', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', partitions: 1 }), 30_000);
  await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
  const options = { group: 'g', topics: ['t'], from: 'earliest' } as const;
  const consumer = client.consumer({ ...options, sessionTimeoutMs: 4_000 });
  const record = await time.complete(nextRecord(consumer[Symbol.asyncIterator]()), 30_000);
  const topic = topicNamed(cluster.image, groupsTopic);
  const log = topic?.partitions.get(partitionNumber(coordinatorPartition('g', topic)));
  const followers = cluster.brokers.filter(({ id }) => id !== log?.leader);

  let isCommitted = false;
  for (const node of followers) node.kill();
  void consumer.commit(record).then(() => (isCommitted = true));
  await time.advance(16_000);
  expect([consumer.assignment.length, isCommitted]).toEqual([1, false]);
  for (const node of followers) node.start();
  expect(await time.runUntil(() => isCommitted, 10_000)).toBe(true);
});

it('it is not called unwritten by a coordinator that stops meanwhile', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const [connector, options] = [cluster.clientRuntime('w').connector, { deadlineMs: 30_000 }];
  const any = connector.connect(cluster.addresses[0] ?? '', 'control');
  const found = await run(any.unary(groupService.findCoordinator, { group: 'g' }, options));
  const channel = connector.connect(`${found.host}:${found.port}`, 'control');
  const followers = cluster.brokers.filter(({ id }) => id !== found.nodeId);

  for (const node of followers) node.kill();
  const place = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
  const position = { offset: offset(7), leaderEpoch: leaderEpoch(1) };
  const offsets = [{ ...place, position, note: '' }];
  const commit = { group: 'g', member: '', generation: 0, offsets };
  const answer = channel
    .unary(groupService.commitOffsets, commit, options)
    .catch((error: unknown) => error);
  await time.advance(4_000);
  cluster.node(found.nodeId)?.restart();
  const refusal = await run(answer);
  await time.advance(10_000);
  for (const node of followers) node.start();
  await time.advance(10_000);
  const { partitions } = await run(client.groups.describe('g'));
  expect(partitions).toMatchObject([{ committed: 7n }]);
  expect(refusal).toMatchObject({ code: 'NOT_COORDINATOR', outcome: 'maybe-written' });
});
