/** All nodes were killed, and too few are back for the watermark to move: the one from the disks is an old one. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

/** Node 2 and node 3 have two acknowledged records below no watermark; node 4 is still away. */
async function restarted() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  // With the default recovery policy, the election would wait for node 4.
  const config = { 'min.insync.replicas': 3, 'unclean.recovery': 'longest' };
  await run(client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3, config }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const producer = client.producer({ acks: 'all' });
  for (const value of ['a', 'b']) await run(producer.send({ topic: 't', value }));
  // Node 4 leaves the ISR of the group log first, so that log can elect a leader without it.
  cluster.node(4)?.kill();
  await world.time.advance(200);
  for (const node of cluster.nodes) node.kill();
  for (const id of [1, 2, 3]) cluster.node(id)?.start();
  await world.time.advance(5_000);
  return { world, client, run, startLast: () => cluster.node(4)?.start() };
}

it('a group is not told to lag by nothing', async () => {
  const { world, client, run, startLast } = await restarted();
  const lags = async () => (await run(client.groups.describe('g'))).partitions;
  expect(await lags()).toMatchObject([{ highWatermark: undefined, lagRecords: undefined }]);
  startLast();
  await world.time.advance(2_000);
  expect(await lags()).toMatchObject([{ highWatermark: 2n, lagRecords: 2n }]);
});

it.each([2, 3])('a reader of node %i has not caught up without the records', async (readFrom) => {
  const { world, client, run, startLast } = await restarted();
  const reader = client.reader({ topic: 't', readFrom, level: 'any' });
  const offsets: bigint[] = [];
  const reading = (async () => {
    for await (const record of reader) offsets.push(record.offset);
  })();
  const seen = reader.caughtUp().then(() => [...offsets]);
  await world.time.advance(1_000);
  startLast();
  expect(await run(seen)).toEqual([0n, 1n]);
  await run(Promise.all([reader.close(), reading]));
});
