/** Calls that need the controllers, and whose callers give up while there is none (F36). */
import { expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import type { UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { startCluster } from '../scenarios/setup.ts';

async function withoutController() {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const { time } = world;
  cluster.node(1)?.kill();
  await time.advance(2_000);
  const { connector } = cluster.clientRuntime('own');
  const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
  const giveUp = async <Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    count = 1,
  ): Promise<void> => {
    const patience = new AbortController();
    const options = { deadlineMs: 100_000, signal: patience.signal };
    const calls = Array.from({ length: count }, () => channel.unary(method, request, options));
    const ended = Promise.allSettled(calls);
    await time.advance(200);
    patience.abort();
    await time.complete(ended, 1_000);
    await time.advance(200);
  };
  return { time, cluster, client, giveUp };
}

it('a change that was given up is not made when a controller is back', async () => {
  const { time, cluster, client, giveUp } = await withoutController();
  const topic = { name: 't', partitions: 1, replicationFactor: 1, config: new Map() };
  await giveUp(adminService.createTopic, {
    ...topic,
    ...{ requestId: '', assignment: [], validateOnly: false },
  });
  cluster.node(1)?.start();
  await time.advance(5_000);
  await time.complete(client.admin.createTopic({ name: 'later', assignment: [[2]] }), 30_000);
  expect(topicNamed(cluster.image, 't')).toBeUndefined();
});

const place = { topicId: noTopicId, topic: 'unknown', partition: partitionNumber(0), note: '' };
const commit = { group: 'g', member: '', generation: 0, offsets: [place] };
const question = { topics: [], minRevision: revision(0), linearizable: true };

it.each<[string, UnaryMethod<never, unknown>, unknown]>([
  ['linearizable metadata', metadataService.getMetadata as never, question],
  ['commits to an unknown topic', groupService.commitOffsets as never, commit],
])('calls for %s that were given up are not kept', async (_, method, request) => {
  const { time, giveUp } = await withoutController();
  const before = time.pendingCount;
  await giveUp(method, request as never, 100);
  expect(time.pendingCount - before).toBeLessThan(50);
});

it('a commit that was given up while its topic was asked about does not take back the next', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
  const commitAt = (at: number, topics: string[], signal: AbortSignal) => {
    const position = { offset: offset(at), leaderEpoch: leaderEpoch(1) };
    const offsets = topics.map((topic) => ({ ...place, topic, position }));
    return channel.unary(
      groupService.commitOffsets,
      { ...commit, offsets },
      { deadlineMs: 9_000, signal },
    );
  };
  network.cut(nodeId(2), nodeId(1));
  const patience = new AbortController();
  const givenUp = Promise.allSettled([commitAt(1, ['t', 'unknown'], patience.signal)]);
  await time.advance(100);
  patience.abort();
  await run(givenUp);
  await run(commitAt(2, ['t'], new AbortController().signal));
  network.healAll();
  await time.advance(1_000);
  expect((await run(client.groups.describe('g'))).partitions).toMatchObject([{ committed: 2n }]);
});
