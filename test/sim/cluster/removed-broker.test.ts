/** A broker that was removed from its cluster, and has not been stopped yet. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { createCluster } from '../scenarios/setup.ts';

it('sends a new producer on to another broker for its id', async () => {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
  for (const node of cluster.nodes) node.start();
  const write = async () => {
    await world.sleep(2_000);
    const brokers = cluster.addresses.slice(1);
    const client = await openClient(cluster.clientRuntime('c'), { brokers });
    await client.admin.createTopic({ name: 't', assignment: [[2]] });
    await client.admin.remove(3);
    await world.sleep(200);
    return client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
  };
  expect(await world.time.complete(write(), 30_000)).toMatchObject({ offset: 0n });
  expect(cluster.image.brokers.keys()).toEqual([2]);
});
