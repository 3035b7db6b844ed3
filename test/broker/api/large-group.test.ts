/** Groups that have to do with more partitions than a group takes at a time. */
import { expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupState,
  partitionKey,
} from '../../../broker/coordinator/group/core/group-state.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { limits } from '../../../proto/model/limits.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { imageWithTopics, topicIdFor } from '../coordinator/group/group-builders.ts';
import { servedGroups } from './served-groups.ts';

const limit = { deadlineMs: 5_000 };

/** With commits of so many partitions of each topic. */
function groupWith(commits: Readonly<Record<string, number>>): GroupState {
  const group = emptyGroup('g');
  const commit = { offset: offset(7), leaderEpoch: leaderEpoch(1), note: '', committedAtMs: 0 };
  for (const [name, count] of Object.entries(commits))
    for (let at = 0; at < count; at++)
      group.offsets.set(partitionKey(topicIdFor(name), at), commit);
  return group;
}

function served(group: GroupState, image: MetadataImage) {
  const read = (_: string, look: (state: GroupState) => unknown) => Promise.resolve(look(group));
  return servedGroups({ read }, image);
}

it('commits of topics that are gone do not keep a consumer from learning the others', async () => {
  const group = groupWith({ a: 4, b: limits.maxReadPartitions });
  const { bed, channel } = await served(group, imageWithTopics({ a: 4 }));
  const request = { group: 'g', generation: 0, partitions: [] };
  const { offsets } = await bed.settled(channel.unary(groupService.fetchOffsets, request, limit));
  expect(offsets.map(({ topic }) => topic)).toEqual(['a', 'a', 'a', 'a']);
});

it('a group whose topics have grown to all that a cluster takes is described', async () => {
  const half = limits.maxClusterPartitions / 2;
  const image = imageWithTopics({ a: half, b: half });
  const { bed, channel } = await served(groupWith({ a: 1, b: 1 }), image);
  const described = channel.unary(groupService.describeGroup, { group: 'g' }, limit);
  expect((await bed.settled(described)).lags).toHaveLength(2 * half);
});
