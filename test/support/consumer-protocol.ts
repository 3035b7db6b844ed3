import {
  encodeAssignment,
  encodeSubscription,
  type NamedPartitions,
} from '../../broker/coordinator/group/core/consumer-protocol.ts';

/** Version 1 of a classic consumer's subscription, which ends with the partitions that it owns. */
export function encodeCooperativeSubscription(
  topics: readonly string[],
  owned: readonly NamedPartitions[],
): Buffer {
  const bytes = Buffer.concat([
    encodeSubscription(topics),
    encodeAssignment(owned).subarray(2, -4),
  ]);
  bytes.writeInt16BE(1);
  return bytes;
}
