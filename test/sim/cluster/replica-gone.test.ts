/** Who waits at a replica that goes is told what became of it: its node stays, and so may its reader's connection. */
import { expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

/** A long poll at the follower of a partition. */
async function waiting() {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const { time } = world;
  const [follower] = cluster.brokers as [SimNode];
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[3, 2]] }), 30_000);
  await time.advance(200);
  const address = cluster.addresses.filter((one) => one.startsWith(follower.host)).join();
  const channel = cluster.clientRuntime('w').connector.connect(address, 'control');
  const place = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
  const partitions = [{ ...place, offset: offset(0), maxBytes: 0 }];
  const request = { maxWaitMs: 60_000, minBytes: 1, maxBytes: 0, level: 'any' } as const;
  const answer = channel.unary(
    fetchService.fetch,
    { ...request, partitions },
    { deadlineMs: 90_000 },
  );
  await time.advance(20);
  const failure = async () => (await time.complete(answer, 5_000)).partitions[0]?.failure;
  return { time, admin: client.admin, follower, failure };
}

it('a topic that is deleted is told as unknown', async () => {
  const { time, admin, failure } = await waiting();
  await time.complete(admin.deleteTopic('t'), 30_000);
  expect(await failure()).toMatchObject({
    code: 'UNKNOWN_TOPIC',
    message: 'topic "t" does not exist',
  });
});

it('a replica that is moved away names the leader', async () => {
  const { time, admin, failure } = await waiting();
  await time.complete(admin.alterTopic('t', { 'min.insync.replicas': 1 }), 30_000);
  await time.complete(admin.reassign({ topic: 't', partition: 0 }, [3]), 30_000);
  const told = await failure();
  expect([told?.code, told?.facts.get('leader')]).toEqual(['NOT_LEADER', '3']);
});

it('only a node that stops says so', async () => {
  const { follower, failure } = await waiting();
  follower.restart();
  expect(await failure()).toMatchObject({ code: 'SHUTTING_DOWN' });
});
