/**
 * `highwater-testing`: real brokers inside a test process, with their disks in memory.
 * @module highwater-testing
 */

import { invalidRequest } from '../../client/validation.ts';
import type { Cluster, ClusterOptions } from './cluster.ts';
import { planCluster } from './cluster-plan.ts';
import { startInMemory } from './test-cluster.ts';

export type * from './cluster.ts';

/**
 * Starts a cluster on free ports, and resolves once it has its topics and serves clients.
 *
 * @example
 * ```ts
 * await using cluster = await startCluster({ topics: ['orders'] });
 * ```
 */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  if (options !== null && typeof options === 'object' && 'data' in options)
    throw invalidRequest(
      'startCluster: highwater-testing keeps its data in memory; for the data option, import startCluster from highwater/testing',
    );
  return startInMemory(planCluster(options));
}
