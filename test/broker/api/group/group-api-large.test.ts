import { describe, expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupState,
} from '../../../../broker/coordinator/group/core/group-state.ts';
import type { Commit } from '../../../../broker/coordinator/group/core/offsets.ts';
import { groupService } from '../../../../proto/generated/highwater/v1/group.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { partitionKey, partitionNumber } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { imageWithTopics, topicIdFor } from '../../coordinator/group/group-builders.ts';
import { serveGroups } from '../api-fixture.ts';

const limit = { timeoutMs: 5_000 };

/** Builds a group from a map of topic name to number of committed partitions. */
function groupWith(commits: Readonly<Record<string, number>>): GroupState {
  const group = emptyGroup('g');
  const commit = { offset: offset(7), leaderEpoch: leaderEpoch(1), metadata: '', committedAtMs: 0 };
  for (const [name, count] of Object.entries(commits))
    for (let at = 0; at < count; at++)
      group.offsets.set(partitionKey(topicIdFor(name), at), commit);
  return group;
}

function served(group: GroupState, image: MetadataImage) {
  const read = (_: string, select: (state: GroupState) => unknown) =>
    Promise.resolve(select(group));
  return serveGroups({ read, remoteHostOf: () => '' }, image);
}

describe('GroupApi with a very large group', { tags: 'slow' }, () => {
  it('fetchOffsets omits offsets of deleted topics when the response would be too large', async () => {
    const group = groupWith({ a: 4, b: limits.maxReadPartitions });
    const { rpc, channel } = await served(group, imageWithTopics({ a: 4 }));
    const request = { group: 'g', generation: 0, partitions: [] };
    const { offsets } = await rpc.settled(channel.unary(groupService.fetchOffsets, request, limit));
    expect(offsets.map(({ topic }) => topic)).toEqual(['a', 'a', 'a', 'a']);
  });

  it('gives each of thousands of committed offsets its own result', async () => {
    const commit = (_: string, { offsets }: Commit) =>
      Promise.resolve(offsets.map((entry) => (entry.offset % 2 ? 'STALE_GENERATION' : undefined)));
    const { rpc, channel } = await serveGroups({ commit }, imageWithTopics({ a: 2 }));
    const offsets = Array.from({ length: 6_000 }, (_, at) => ({
      topicId: topicIdFor('a'),
      topic: '',
      partition: partitionNumber(at % 2),
      ...(at % 3 < 2 && { position: { offset: offset(at), leaderEpoch: leaderEpoch(1) } }),
      metadata: '',
    }));
    const request = { group: 'g', memberId: '', generation: 0, offsets };
    const { results } = await rpc.settled(
      channel.unary(groupService.commitOffsets, request, limit),
    );
    const expected = (at: number) =>
      at % 3 === 2 ? 'INVALID_REQUEST' : at % 2 ? 'STALE_GENERATION' : undefined;
    expect(results.map(({ failure }) => failure?.code)).toEqual(
      offsets.map((_, at) => expected(at)),
    );
  });

  it('describes a group whose topics have reached the partition limit of the cluster', async () => {
    const half = limits.maxClusterPartitions / 2;
    const image = imageWithTopics({ a: half, b: half });
    const { rpc, channel } = await served(groupWith({ a: 1, b: 1 }), image);
    const described = channel.unary(groupService.describeGroup, { group: 'g' }, limit);
    expect((await rpc.settled(described)).lags).toHaveLength(2 * half);
  });
});
