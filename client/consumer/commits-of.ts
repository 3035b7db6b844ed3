/** What a group has committed, as its coordinator knows it. */
import { groupService, type OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import type { CoordinatorClient } from './group-line.ts';

const fetchMs = 30_000;

/** Commits of these partitions, or of all that the group has. */
export async function commitsOf(
  line: CoordinatorClient,
  asking: { readonly group: string; readonly generation: number },
  wanted: readonly { readonly topicId: TopicId; readonly partition: number }[],
): Promise<readonly OffsetCommit[]> {
  const { group, generation } = asking;
  const partitions = wanted.map(({ topicId, partition }) => ({
    topicId,
    topic: '',
    partitions: [partitionNumber(partition)],
    given: [],
  }));
  const { offsets } = await line.call(
    groupService.fetchOffsets,
    { group, generation, partitions },
    fetchMs,
  );
  return offsets;
}
