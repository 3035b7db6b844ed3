/** A controller whose directory has lost `meta/` alone, and with it the votes and the log of the quorum. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { MemoryKeyValueStorage } from '../../support/runtime/memory-key-value.ts';
import { createCluster } from '../scenarios/setup.ts';

it('is not taken for the voter that it was: nothing that was acknowledged is forgotten', async () => {
  const { world, cluster } = createCluster([
    'broker,controller',
    'broker,controller',
    'broker,controller',
  ]);
  const { time } = world;
  const [first, behind, lost] = cluster.nodes;
  if (first === undefined || behind === undefined || lost === undefined)
    throw new Error('there are three nodes');
  for (const node of cluster.nodes) node.start();
  await time.advance(5_000);
  behind.kill();
  const create = async (): Promise<void> => {
    const brokers = cluster.addresses;
    const client = await openClient(cluster.clientRuntime('c'), {
      brokers,
      connectTimeoutMs: 20_000,
    });
    await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 2 });
  };
  await time.complete(create(), 30_000);

  first.kill();
  lost.kill();
  lost.storage = new MemoryKeyValueStorage();
  behind.start();
  lost.start();
  await time.advance(5_000);
  expect(behind.running?.controller?.quorum.status.leader).toBeUndefined();
  first.start();
  await time.advance(5_000);
  const names = (node = first) =>
    [...(node.running?.controller?.image.topics.values() ?? [])].map(({ name }) => name);
  expect([names(), names(behind)]).toEqual([['t'], ['t']]);
});
