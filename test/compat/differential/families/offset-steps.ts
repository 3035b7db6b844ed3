/** The steps on committed offsets, which several families take. */
import {
  deleteGroupsApi,
  describeGroupsApi,
  offsetCommitApi,
  offsetDeleteApi,
  offsetFetchApi,
} from '../../../../proto/kafka/messages/groups.ts';
import type { Sequence, Topic } from '../sequence.ts';

/** Who a request claims to come from. */
export interface Sender {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly generationId: number;
}

export const outsider: Sender = { memberId: '', groupInstanceId: null, generationId: -1 };

export class OffsetSteps {
  readonly #sequence: Sequence;
  readonly #groupId: string;
  readonly #topic: Topic;

  constructor(sequence: Sequence, groupId: string, topic: Topic) {
    this.#sequence = sequence;
    this.#groupId = groupId;
    this.#topic = topic;
  }

  async commit(sender: Sender, minVersion = 0, tags: readonly (string | false)[] = []) {
    const s = this.#sequence;
    const partitions = [{ committedOffset: s.random.below(100) }];
    const request = {
      groupId: this.#groupId,
      ...sender,
      generationIdOrMemberEpoch: sender.generationId,
      topics: [{ ...this.#topic, partitions }],
    };
    await s.step(offsetCommitApi, s.version(offsetCommitApi, minVersion), request, { tags });
  }

  /** Fetches these partitions' offsets, or else all of the group's. */
  async fetch(partitionIndexes?: readonly number[]): Promise<void> {
    const s = this.#sequence;
    const topics = partitionIndexes ? [{ ...this.#topic, partitionIndexes }] : null;
    const version = s.version(offsetFetchApi, topics ? 1 : 2);
    const query = { groupId: this.#groupId, topics };
    const request = { ...(version < 8 ? query : { groups: [query] }), requireStable: s.oneIn(2) };
    await s.step(offsetFetchApi, version, request, {
      view(response) {
        const group = response.groups[0] ?? response;
        const partitions = group.topics.flatMap((topic) => topic.partitions);
        return { errorCode: group.errorCode, ...byPartition(partitions) };
      },
      tags: [topics === null && 'all offsets'],
    });
  }

  async delete(indexes: readonly number[] = [0]): Promise<void> {
    const partitions = indexes.map((partitionIndex) => ({ partitionIndex }));
    const request = { groupId: this.#groupId, topics: [{ name: this.#topic.name, partitions }] };
    await this.#sequence.step(offsetDeleteApi, 0, request, {
      view: ({ errorCode, topics }) => ({
        errorCode,
        ...byPartition(topics.flatMap((topic) => topic.partitions)),
      }),
      tags: await this.tags(),
    });
  }

  async deleteGroup() {
    const s = this.#sequence;
    const request = { groupsNames: [this.#groupId] };
    return s.step(deleteGroupsApi, s.version(deleteGroupsApi), request, {
      tags: await this.tags(),
    });
  }

  /** Tags a group as blank if it has no offsets, and has never had a member. */
  async tags(): Promise<string[]> {
    const groupId = this.#groupId;
    const { topics } = await this.#sequence.send(offsetFetchApi, 7, { groupId });
    const { groups } = await this.#sequence.send(describeGroupsApi, 6, { groups: [groupId] });
    const isBlank = topics.length === 0 && groups[0]?.errorCode === 0 && !groups[0].protocolType;
    return isBlank ? ['blank group'] : [];
  }
}

/** Indexes results by partition, as clients do, so that their order does not count. */
export function byPartition(results: readonly { readonly partitionIndex: number }[]): object {
  return Object.fromEntries(
    results.map(({ partitionIndex, ...rest }) => [`p${partitionIndex}`, rest]),
  );
}
