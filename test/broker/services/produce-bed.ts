/** The produce service in front of one replica, which every name of a partition finds. */
import { openAuthorizer } from '../../../broker/access/authorizer.ts';
import { Traffic } from '../../../broker/metrics/traffic.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { registerProduce } from '../../../broker/services/produce-service.ts';
import type { WaitingBounds } from '../../../broker/services/waiting-writes.ts';
import { MemoryBed } from '../../proto/rpc/memory/memory-bed.ts';
import { topic } from '../log/log-world.ts';

export function produceBed(
  replica: PartitionDriver,
  name = 'orders',
  bounds?: WaitingBounds,
): MemoryBed {
  const bed = new MemoryBed();
  const hosted = { topicId: topic, name, batchBytesMax: 2 ** 20 };
  registerProduce(bed.server, {
    partitions: {
      find: () => ({ kind: 'hosted', topic: hosted, replica }),
      leaderFacts: () => ({}),
    },
    authorizer: openAuthorizer,
    clock: bed.serverClock,
    traffic: new Traffic(),
    bounds,
    producerIds: undefined as never,
  });
  return bed;
}
