/** The steps on a group's committed offsets, which several families take. */
import {
  consumerGroupDescribeApi,
  deleteGroupsApi,
  describeGroupsApi,
  listGroupsApi,
  offsetCommitApi,
  offsetDeleteApi,
  offsetFetchApi,
} from '../../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi } from '../../../../proto/kafka/messages/records.ts';
import { shareGroupDescribeApi } from '../../../../proto/kafka/messages/share-groups.ts';
import {
  addOffsetsToTxnApi,
  describeTransactionsApi,
  endTxnApi,
  txnOffsetCommitApi,
} from '../../../../proto/kafka/messages/transactions.ts';
import { errorsOf, isSuccess, type Sequence, type Topic } from '../sequence.ts';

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

  async commit(sender: Sender, { minVersion = 0, partitionIndex = 0 } = {}): Promise<void> {
    const s = this.#sequence;
    const { generationId: generationIdOrMemberEpoch, ...names } = sender;
    const partitions = [{ partitionIndex, committedOffset: s.random.below(100) }];
    await s.step(
      offsetCommitApi,
      s.version(offsetCommitApi, minVersion),
      {
        groupId: this.#groupId,
        ...names,
        generationIdOrMemberEpoch,
        topics: [{ ...this.#topic, partitions }],
      },
      { tags: await this.tags() },
    );
  }

  /** Runs a whole transaction of either version. `meanwhile` runs while its offset is pending. */
  async commitInTransaction(sender: Sender, meanwhile = () => this.fetch([0])): Promise<void> {
    const s = this.#sequence;
    const transactionalId = s.name('x');
    const { producerId, producerEpoch } = await s.send(initProducerIdApi, 4, {
      transactionalId,
      transactionTimeoutMs: 600_000,
    });
    const ids = { transactionalId, groupId: this.#groupId, producerId, producerEpoch };
    const version = s.version(txnOffsetCommitApi, 2);
    if (version < 5) await s.send(addOffsetsToTxnApi, 3, ids);
    const partitions = [{ committedOffset: s.mostly(s.random.below(100), -1, -2) }];
    const { generationId: generationIdOrMemberEpoch, ...names } = sender;
    const topics = [{ ...this.#topic, partitions }];
    const request = { ...ids, ...names, generationIdOrMemberEpoch, topics };
    const response = await s.step(txnOffsetCommitApi, version, request, {
      tags: await this.tags(),
    });
    const isUnknown = String(errorsOf(response)).startsWith('UNKNOWN_TOPIC');
    await meanwhile();
    await s.step(
      endTxnApi,
      Math.min(version, 5),
      { ...ids, committed: !s.oneIn(3) },
      { tags: [isUnknown && 'only unknown topics'] },
    );
    await waitForMarkers(s, transactionalId);
    await this.fetch([0]);
  }

  /** Fetches these partitions' offsets, or else all of the group's. */
  async fetch(partitionIndexes?: readonly number[]): Promise<void> {
    const s = this.#sequence;
    const topics = partitionIndexes ? [{ ...this.#topic, partitionIndexes }] : null;
    const version = s.version(offsetFetchApi, topics ? 1 : 2);
    const query = { groupId: this.#groupId, topics };
    const request = { ...(version < 8 ? query : { groups: [query] }), requireStable: s.oneIn(2) };
    await s.step(offsetFetchApi, version, request, {
      view: (response) => offsetsView(response.groups[0] ?? response),
      tags: [topics === null && 'all offsets'],
    });
  }

  async delete(indexes: readonly number[] = [0]): Promise<void> {
    const partitions = indexes.map((partitionIndex) => ({ partitionIndex }));
    const request = { groupId: this.#groupId, topics: [{ name: this.#topic.name, partitions }] };
    await this.#sequence.step(offsetDeleteApi, 0, request, {
      view: offsetsView,
      tags: await this.tags(),
    });
  }

  async deleteGroup(...tags: string[]) {
    const s = this.#sequence;
    const groupsNames = s.mostly([this.#groupId], [this.#groupId, this.#groupId]);
    return s.step(
      deleteGroupsApi,
      s.version(deleteGroupsApi),
      { groupsNames },
      { tags: [...tags, ...(await this.tags())] },
    );
  }

  async listGroup(): Promise<void> {
    const s = this.#sequence;
    const filters = {
      statesFilter: s.mostly([], ['stable'], ['Empty', 'Empty'], ['']),
      typesFilter: s.mostly([], ['Classic'], ['consumer', 'share'], ['other']),
    };
    await s.step(listGroupsApi, s.version(listGroupsApi), filters, {
      view: ({ groups }) => groups.filter(({ groupId }) => groupId === this.#groupId),
      tags: await this.tags(),
    });
  }

  /** Compares the operations that either request reports, also if the group does not exist. */
  async describeGroup(): Promise<void> {
    const s = this.#sequence;
    const names = [this.#groupId];
    const request = { groups: names, groupIds: names, includeAuthorizedOperations: !s.oneIn(4) };
    const api = s.mostly<typeof describeGroupsApi | typeof consumerGroupDescribeApi>(
      describeGroupsApi,
      consumerGroupDescribeApi,
    );
    await s.step(api, s.version(api), request, {
      view: ({ groups }) =>
        groups.map(({ errorCode, groupState, authorizedOperations }) => ({
          errorCode,
          groupState,
          authorizedOperations,
        })),
      tags: await this.tags(),
    });
  }

  /** Names the kind of group that Kafka has. A blank one has no offsets and has never had a member. */
  async tags(): Promise<string[]> {
    const groupId = this.#groupId;
    const { groups } = await this.#sequence.send(describeGroupsApi, 6, { groups: [groupId] });
    if (groups[0]?.errorCode !== 0) {
      const exists = async (api: typeof consumerGroupDescribeApi | typeof shareGroupDescribeApi) =>
        isSuccess(await this.#sequence.send(api, 1, { groupIds: [groupId] }));
      if (await exists(consumerGroupDescribeApi)) return ['consumer group'];
      return (await exists(shareGroupDescribeApi)) ? ['share group'] : ['no group'];
    }
    if (groups[0].protocolType !== '') return ['classic group'];
    const { topics } = await this.#sequence.send(offsetFetchApi, 7, { groupId });
    return topics.length === 0 ? ['blank group'] : ['offsets only'];
  }
}

/** Waits until a transaction that is ending has ended, and resolves to its state. */
export function waitForMarkers(s: Sequence, transactionalId: string): Promise<string> {
  const read = async () => {
    const response = await s.send(describeTransactionsApi, 0, {
      transactionalIds: [transactionalId],
    });
    return response.transactionStates[0]?.transactionState ?? '';
  };
  return s.until(read, (state) => !state.startsWith('Prepare'));
}

/** Indexes results by partition, as clients do, so that their order does not count. */
export function byPartition(results: readonly { readonly partitionIndex: number }[]): object {
  return Object.fromEntries(
    results.map(({ partitionIndex, ...rest }) => [`p${partitionIndex}`, rest]),
  );
}

/** The view of a response about the offsets of one topic. Beside an error, nothing else counts. */
export function offsetsView(response: {
  readonly errorCode?: number;
  readonly topics: readonly {
    readonly partitions: readonly { readonly partitionIndex: number; readonly errorCode: number }[];
  }[];
}): object {
  const { errorCode = 0, topics } = response;
  return errorCode === 0
    ? byPartition(
        topics.flatMap(({ partitions }) =>
          partitions.map((each) =>
            each.errorCode === 0
              ? each
              : { partitionIndex: each.partitionIndex, errorCode: each.errorCode },
          ),
        ),
      )
    : { errorCode };
}
