import { StatePools } from '../../broker/cluster/state-pools.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { internalPartition } from '../../proto/records/internal-partition.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { VirtualTime } from '../../tools/testing/virtual/virtual-time.ts';

export function createStatePools(image = () => emptyImage, heapBytes?: number): StatePools {
  return new StatePools({ image, heapBytes, clock: new VirtualTime().clock, logger: silentLogger });
}

export function withStateQuota(
  image: MetadataImage,
  name: string,
  statePercentage: number,
): MetadataImage {
  const principal = `User:${name}`;
  return { ...image, quotas: image.quotas.set(principal, { principal, statePercentage }) };
}

/** Names that belong to one of 16 coordinator partitions, and so also to one of 8. */
export function namesInPartition(partition: number, prefix: string, count: number): string[] {
  const names: string[] = [];
  for (let at = 0; names.length < count; at++)
    if (internalPartition(prefix + at, 16) === partition) names.push(prefix + at);
  return names;
}
