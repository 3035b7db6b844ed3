import { expect, it } from 'vitest';
import { placeOf } from '../../../broker/coordinator/group/core/group-state.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { commitOf, key, world } from '../coordinator/group/shard-world.ts';
import { servedGroups } from './served-groups.ts';

it('a partition that is named again and again is answered once', async () => {
  const { time, log, shard } = await world();
  const committed = shard.commit('g', commitOf('', 0, 7));
  await time.advance(1);
  log.acknowledge();
  await committed;
  const { bed, channel } = await servedGroups(shard, emptyImage);
  const { topicId, partition } = placeOf(key);
  const list = { topicId, topic: '', partitions: [partition, partition], given: [] };
  const request = { group: 'g', generation: 0, partitions: [list, list] };
  const asked = channel.unary(groupService.fetchOffsets, request, { deadlineMs: 5_000 });
  expect((await bed.settled(asked)).offsets).toMatchObject([{ position: { offset: 7 } }]);
});
