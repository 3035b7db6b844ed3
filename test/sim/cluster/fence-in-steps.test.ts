/** A broker that is fenced in several steps while it runs, and answers the rounds that those open. */
import { expect, it } from 'vitest';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

/** Broker 2 has more partitions for itself than one step takes. */
async function holdingAlone() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster } = createCluster(roles, undefined, { partitionsAtOnce: 2 });
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  const assignment = Array.from({ length: 5 }, () => [2]);
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  await time.advance(1_000);
  const [broker] = cluster.brokers as [SimNode];
  return { time, client, broker };
}

it('one that stops does not wait for its time to be up', async () => {
  const { time, broker } = await holdingAlone();
  broker.restart();
  await time.advance(3_000);
  expect(broker.starts).toBe(2);
});

it('one whose flush hangs is fenced before it ends', async () => {
  const { time, client, broker } = await holdingAlone();
  const { running } = broker;
  broker.disk.faults.add(onOperation('sync'), hang);
  client
    .producer()
    .send({ topic: 't', value: 'v' })
    .catch(() => undefined);
  await time.advance(15_000);
  expect(running?.broker?.readiness()).toEqual([expect.stringContaining('fenced')]);
});
