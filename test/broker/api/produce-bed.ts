/** The produce service in front of one replica, which every name of a partition finds. */

import { registerProduce } from '../../../broker/api/produce-service.ts';
import type { WaitingBounds } from '../../../broker/api/waiting-writes.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { topic } from '../storage/log-world.ts';

export function produceBed(
  replica: PartitionDriver,
  name = 'orders',
  bounds?: WaitingBounds,
): MemoryRpcFixture {
  const bed = new MemoryRpcFixture();
  const hosted = { topicId: topic, name, batchBytesMax: 2 ** 20 };
  registerProduce(bed.server, {
    partitions: {
      find: () => ({ kind: 'hosted', topic: hosted, replica }),
      leaderFacts: () => ({}),
    },
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic: new TrafficStats(),
    bounds,
    producerIds: undefined as never,
  });
  return bed;
}
