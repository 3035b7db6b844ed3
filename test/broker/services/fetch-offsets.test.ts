import { expect, it, onTestFinished } from 'vitest';
import { openAuthorizer } from '../../../broker/access/authorizer.ts';
import { placeOf } from '../../../broker/group/core/group-state.ts';
import type { GroupCoordinator } from '../../../broker/group/group-coordinator.ts';
import { registerGroups } from '../../../broker/services/group-service.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { MemoryBed } from '../../proto/rpc/memory/memory-bed.ts';
import { commitOf, key, world } from '../group/shard-world.ts';

it('a partition that is named again and again is answered once', async () => {
  const { time, log, shard } = await world();
  const committed = shard.commit('g', commitOf('', 0, 7));
  await time.advance(1);
  log.acknowledge();
  await committed;
  const bed = new MemoryBed();
  onTestFinished(() => bed.close());
  registerGroups(bed.server, {
    coordinator: { shardOf: () => shard } as unknown as GroupCoordinator,
    authorizer: openAuthorizer,
    clock: bed.serverClock,
    image: () => emptyImage,
    isStale: () => false,
    caughtUp: () => Promise.resolve(),
    find: () => undefined,
  });
  const channel = await bed.start();
  const { topicId, partition } = placeOf(key);
  const list = { topicId, topic: '', partitions: [partition, partition], given: [] };
  const request = { group: 'g', generation: 0, partitions: [list, list] };
  const asked = channel.unary(groupService.fetchOffsets, request, { deadlineMs: 5_000 });
  expect((await bed.settled(asked)).offsets).toMatchObject([{ position: { offset: 7 } }]);
});
