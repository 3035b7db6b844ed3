import { type PartitionNumber, partitionNumber } from '../model/ids.ts';
import { crc32c } from './crc32c.ts';

/** The partition of an internal topic that stores a key's records. Clients rely on this hash too. */
export function internalPartition(key: string, partitionCount: number): PartitionNumber {
  return partitionNumber(crc32c(Buffer.from(key)) % partitionCount);
}
