/** A client in another language gives a position back as it got it. */
import { expect, it } from 'vitest';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { startCluster } from '../scenarios/setup.ts';

it('a group that was reset to an offset is read from the position that FetchOffsets tells', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  const producer = client.producer();
  for (const value of ['a', 'b', 'c']) await run(producer.send({ topic: 't', value }));
  await run(client.groups.reset('g', { topic: 't', to: { offset: 2n } }));
  const { connector } = cluster.clientRuntime('w');
  const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
  const options = { deadlineMs: 30_000 };

  const asked = { group: 'g', partitions: [], generation: 0 };
  const { offsets } = await run(channel.unary(groupService.fetchOffsets, asked, options));
  const partitions = offsets.flatMap(({ position, ...place }) =>
    position === undefined
      ? []
      : [{ ...place, offset: position.offset, offsetEpoch: position.leaderEpoch, maxBytes: 0 }],
  );
  const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 0, level: 'any' } as const;
  const answer = await run(channel.unary(fetchService.fetch, request, options));
  expect(answer.partitions).toMatchObject([{ nextOffset: 3, nextEpoch: 1 }]);
});
