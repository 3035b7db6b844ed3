/** A program in another language finds the leader by what a follower tells it, whichever call it has made. */
import { expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

const place = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
const options = { deadlineMs: 5_000 };

async function atFollower() {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const { time } = world;
  const addressOf = ({ host }: SimNode) =>
    cluster.addresses.filter((one) => one.startsWith(host)).join();
  const [follower, leader] = cluster.brokers.map(addressOf) as [string, string];
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[3, 2]] }), 30_000);
  await time.advance(200);
  const channel = cluster.clientRuntime('w').connector.connect(follower, 'control');
  return { time, channel, facts: { leader: '3', leaderEpoch: '1', address: leader } };
}

it.each(['leader', 'linearizable'] as const)(
  'a read at level %s names the leader',
  async (level) => {
    const { time, channel, facts } = await atFollower();
    const partitions = [{ ...place, offset: offset(0), maxBytes: 0 }];
    const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 0, level };
    const answer = await time.complete(channel.unary(fetchService.fetch, request, options), 5_000);
    const failure = answer.partitions[0]?.failure;
    expect(failure?.code).toBe('NOT_LEADER');
    expect(Object.fromEntries(failure?.facts ?? [])).toMatchObject(facts);
  },
);

it('a wait for a level names the leader', async () => {
  const { time, channel, facts } = await atFollower();
  const written = { ...place, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
  const request = { ...written, acks: 'all', replicas: 0, timeoutMs: 0 } as const;
  const answer = channel.unary(produceService.awaitStored, request, options);
  await expect(time.complete(answer, 5_000)).rejects.toMatchObject({ code: 'NOT_LEADER', facts });
});
