/** The use of the limits on the size of the cluster's metadata. */
import type { LimitUsage } from '../model/limits/limit-usage.ts';
import { limits } from '../model/limits/limits.ts';
import type { MetadataImage } from './image.ts';

export function replicaCount({ hosting }: MetadataImage): number {
  let count = 0;
  for (const { replicas } of hosting.values()) count += replicas;
  return count;
}

export function clusterLimitUsage(image: MetadataImage): LimitUsage[] {
  const entry = (unit: string, used: number, max: number, fix: string): LimitUsage => ({
    limit: unit.toLowerCase(),
    scope: 'cluster',
    unit,
    used,
    max,
    fix,
  });
  const { maxClusterPartitions, maxClusterReplicas, maxAccessEntries } = limits;
  return [
    entry('partitions', image.partitionCount, maxClusterPartitions, 'delete unused topics'),
    entry('replicas', replicaCount(image), maxClusterReplicas, 'delete unused topics'),
    entry('ACLs', image.acls.size, maxAccessEntries, 'replace ACLs on names with ACLs on prefixes'),
    entry('users', image.users.size, maxAccessEntries, 'delete unused users'),
    entry('quotas', image.quotas.size, maxAccessEntries, 'replace quotas with one for "User:*"'),
  ];
}
