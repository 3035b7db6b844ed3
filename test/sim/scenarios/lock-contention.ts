import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { SimLocks } from '../cluster/variants/locks.ts';
import { createCluster } from './setup.ts';

/**
 * Runs the workload of the `--locks` variant alone, with its pauses and leadership transfers, and
 * throws on a violation. It reaches many more grants per second of CPU than a full simulation.
 */
export async function simulateLockContention(seed: number): Promise<void> {
  const { world, cluster } = createCluster(['broker,controller', 'broker'], { heartbeatMs: 250 });
  for (const node of cluster.nodes) node.start();
  const locks = new SimLocks(cluster, new SeededRandom(seed));
  await world.time.complete(locks.start(), 30_000);
  // Slow flushes leave writes uncommitted while the next holder fences.
  for (const node of cluster.nodes) node.slowDown(15);
  await world.time.advance(10_000);
  locks.stop();
  await locks.audit();
}
