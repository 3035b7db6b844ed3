/** A leader whose disk does not answer still sends its heartbeats: it has to say so in them (rule B5.9). */
import { expect, it } from 'vitest';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

it('a broker whose flush hangs is fenced before it ends, and serves again if the disk answers', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const [leader] = cluster.brokers as [SimNode];
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const producer = client.producer({ acks: 'all' });
  await time.complete(producer.send({ topic: 't', value: 'before' }), 30_000);
  const { running } = leader;

  const fault = leader.disk.faults.add(onOperation('sync'), hang);
  await time.complete(producer.send({ topic: 't', value: 'meanwhile' }), 15_000);
  expect(running?.broker?.readiness()).toEqual([expect.stringContaining('fenced')]);

  fault.remove();
  await time.advance(20_000);
  expect(leader.running).toBe(running);
  expect(running?.broker?.readiness()).toEqual([]);
});
