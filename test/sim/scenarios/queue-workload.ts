import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { SimQueues } from '../cluster/queues/workload.ts';
import { createCluster } from './setup.ts';

/** Runs the workload of the `--queues` variant alone, with its leadership transfers, and throws on a violation. */
export async function simulateQueueWorkload(
  seed: number,
  changesQueueSettings = false,
): Promise<void> {
  const { world, cluster } = createCluster(['broker,controller', 'broker'], {
    heartbeatMs: 250,
    changesQueueSettings,
    coordinators: { partitions: 1, segmentBytes: 4_096 },
  });
  for (const node of cluster.nodes) node.start();
  const queues = new SimQueues(cluster, new SeededRandom(seed));
  await world.time.complete(queues.start(), 30_000);
  await world.time.advance(3_000);
  queues.stop();
  await queues.audit();
}
