/**
 * Real brokers inside a test process. The package `highwater-testing` has the same API, without the
 * option `data` and the web console.
 * @module highwater/testing
 */

import { invalidRequest } from '../../client/validation.ts';
import { startConsole } from '../console/server/start-console.ts';
import { checkName } from './arguments.ts';
import type { Cluster, ClusterOptions } from './cluster.ts';
import { planCluster } from './cluster-plan.ts';
import { startInMemory, startTestCluster } from './test-cluster.ts';

export type * from './cluster.ts';

/** Options that only `highwater/testing` has. */
export interface DiskClusterOptions extends ClusterOptions {
  /** A directory for the nodes' data, which outlives the cluster. By default, the data is in memory. */
  readonly data?: string | undefined;
}

/**
 * Starts a cluster on free ports, and resolves once it has its topics and serves clients.
 *
 * @example
 * ```ts
 * await using cluster = await startCluster({ topics: ['orders'] });
 * ```
 */
export async function startCluster(options: DiskClusterOptions = {}): Promise<Cluster> {
  const plan = planCluster(options, ['data']);
  if (options.data === undefined) return startInMemory(plan, startConsole);
  if (options.diskBytes !== undefined)
    throw invalidRequest('diskBytes is the size of a disk in memory; leave out either it or data');
  const disks = { data: checkName(options.data, 'data'), nodes: plan.nodes, port: plan.port };
  // Loads LMDB, which a cluster in memory does without.
  const { diskNodeCount, openDiskMachines } = await import('./disk-machines.ts');
  return startTestCluster(plan, diskNodeCount(disks), () => openDiskMachines(disks), startConsole);
}
