/** All of a log has expired, and its file cannot be removed for a while. */
import { expect, it } from 'vitest';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

it.each([500, 200_000])('retention comes back for it, after a fault of %i ms', async (faultMs) => {
  const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
  const { time } = world;
  const [node] = cluster.nodes as [SimNode];
  const config = { 'retention.ms': 10_000 };
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[1]], config }), 10_000);
  await time.complete(client.producer().send({ topic: 't', value: 'v' }), 5_000);
  const [driver] = node.replicas;
  const fault = node.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
  await time.runUntil(() => driver?.log.startOffset === 1, 400_000);
  await time.advance(faultMs);
  fault.remove();
  await time.runUntil(() => driver?.state.log.start === 1, 400_000);
  node.kill();
  const names = node.disk.mount(time.clock).list(`/data/logs/${driver?.topicId}-0`);
  expect(await time.complete(names, 1_000)).not.toContain('00000000000000000000.log');
});
