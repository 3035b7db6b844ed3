/** Replicas hold the same records, so their disks fill together: reading and deleting have to go on. */
import { expect, it } from 'vitest';
import { valuesOf } from '../../client/support/records.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

const reserveBytes = 8 * 1024 * 1024;

/** Broker 2 leads, and has a record that 3 and 4 had no room for. */
async function withFullFollowers() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster } = createCluster(roles, undefined, { bounds: { reserveBytes } });
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const producer = client.producer({ acks: 'semi-sync', deliveryTimeoutMs: 3_000 });
  const write = (value: string) => time.complete(producer.send({ topic: 't', value }), 8_000);
  const [leader, ...followers] = cluster.brokers as [SimNode, ...SimNode[]];
  await write('before');
  await time.advance(100);
  for (const { disk } of followers) disk.capacityBytes = disk.usedBytes + reserveBytes / 2;
  await time.advance(2_000);
  await expect(write('no room')).rejects.toMatchObject({ outcome: 'maybe-written' });
  const read = () => valuesOf(client.reader({ topic: 't', follow: false }));
  const place = () => cluster.partitions()[0]?.state;
  return { time, leader, place, read: () => time.complete(read(), 5_000) };
}

it('a leader whose followers have no room leads on', async () => {
  const { time, place, read } = await withFullFollowers();
  await time.advance(15_000);
  expect(place()).toMatchObject({ leader: 2, leaderEpoch: 1, isr: [2] });
  expect(await read()).toEqual(['before']);
});

it('one of them is elected when the leader is lost', async () => {
  const { time, leader, place, read } = await withFullFollowers();
  leader.kill();
  await time.advance(15_000);
  expect(place()?.leader).toBe(3);
  expect(await read()).toEqual(['before']);
});
