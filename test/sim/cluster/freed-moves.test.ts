/** A move that an operator frees goes on at once, and not with the next balance. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

const partition = { topic: 't', partition: 0 };

/** Brokers 2 to 4, long before their first balance, and a partition that has a record. */
async function clusterWith(replicas: readonly number[], config = {}) {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
  await run(client.admin.createTopic({ name: 't', assignment: [replicas], config }));
  const replicasSoon = async () => {
    await time.advance(1_500);
    return cluster.partitions()[0]?.state.replicas;
  };
  return { cluster, client, admin: client.admin, run, replicasSoon };
}

it.each([
  ['min.insync.replicas', 'all', {}],
  ['semi.sync.replicas', 'semi-sync', { 'min.insync.replicas': 1 }],
] as const)('by a lower %s', async (setting, acks, config) => {
  const { cluster, client, admin, run, replicasSoon } = await clusterWith([2, 3, 4], config);
  const producer = client.producer({ acks });
  await run(producer.send({ topic: 't', value: 'v' }));
  cluster.node(3)?.kill();
  await replicasSoon();
  await run(admin.reassign(partition, [2, 3]));
  expect(await replicasSoon()).toEqual([2, 3, 4]);
  await run(admin.alterTopic('t', { [setting]: 1 }));
  expect(await replicasSoon()).toEqual([2, 3]);
});

it('by the end of the drain of the node that has to lead', async () => {
  const { admin, run, replicasSoon } = await clusterWith([2]);
  await run(admin.drain(3));
  await run(admin.reassign(partition, [3]));
  expect(await replicasSoon()).toEqual([3, 2]);
  await run(admin.drain(3, { undo: true }));
  expect(await replicasSoon()).toEqual([3]);
});
