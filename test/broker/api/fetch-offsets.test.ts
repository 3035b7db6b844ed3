import { expect, it } from 'vitest';
import { parsePartitionKey } from '../../../broker/coordinator/group/core/group-state.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { commitRequest, key, loadShard } from '../coordinator/group/shard-fixture.ts';
import { servedGroups } from './served-groups.ts';

it('a partition that is named again and again is answered once', async () => {
  const { time, log, shard } = await loadShard();
  const committed = shard.commit('g', commitRequest('', 0, 7));
  await time.advance(1);
  log.acknowledge();
  await committed;
  const { bed, channel } = await servedGroups(shard, emptyImage);
  const { topicId, partition } = parsePartitionKey(key);
  const list = { topicId, topic: '', partitions: [partition, partition], given: [] };
  const request = { group: 'g', generation: 0, partitions: [list, list] };
  const asked = channel.unary(groupService.fetchOffsets, request, { deadlineMs: 5_000 });
  expect((await bed.settled(asked)).offsets).toMatchObject([{ position: { offset: 7 } }]);
});
