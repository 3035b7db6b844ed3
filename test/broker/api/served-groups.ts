/** The service of groups over a network in memory, where one shard has all groups. */
import { onTestFinished } from 'vitest';
import { registerGroups } from '../../../broker/api/group-service.ts';
import type { GroupCoordinator } from '../../../broker/coordinator/group/group-coordinator.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';

export async function servedGroups(shard: object, image: MetadataImage) {
  const bed = new MemoryRpcFixture();
  onTestFinished(() => bed.close());
  registerGroups(bed.server, {
    coordinator: { shardFor: () => shard } as unknown as GroupCoordinator,
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    image: () => image,
    isStale: () => false,
    caughtUp: () => Promise.resolve(),
    find: () => undefined,
  });
  return { bed, channel: await bed.start() };
}
