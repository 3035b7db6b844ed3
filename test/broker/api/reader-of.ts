/** A reader of one replica, without a stream around it. */

import { PartitionReader } from '../../../broker/api/partition-reader.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { PartitionRead } from '../../../proto/generated/highwater/v1/fetch.ts';
import { offset } from '../../../proto/model/offset.ts';

export const room = { bytesMax: 1e6, room: Number.POSITIVE_INFINITY };

/** From offset 0 unless said. */
export function readerOf(
  replica: PartitionDriver,
  read: Partial<PartitionRead> = {},
): PartitionReader {
  const { topicId, partition } = replica;
  const found = { topic: { topicId, name: 'orders', batchBytesMax: 2 ** 20 }, replica };
  return new PartitionReader(
    found,
    { topicId, topic: '', partition, offset: offset(0), maxBytes: 0, ...read },
    { level: 'session', proof: undefined as never },
    { find: () => ({ kind: 'hosted', ...found }), leaderFacts: () => ({}) },
  );
}
