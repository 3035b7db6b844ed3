import { describe, expect, it } from 'vitest';
import {
  encodeAssignment,
  encodeSubscription,
} from '../../../../broker/coordinator/group/core/consumer-protocol.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  describeConfigsApi,
  incrementalAlterConfigsApi,
} from '../../../../proto/kafka/messages/admin.ts';
import {
  consumerGroupDescribeApi,
  consumerGroupHeartbeatApi,
  deleteGroupsApi,
  describeGroupsApi,
  findCoordinatorApi,
  joinGroupApi,
  leaveGroupApi,
  listGroupsApi,
  offsetCommitApi,
  offsetDeleteApi,
  offsetFetchApi,
  syncGroupApi,
} from '../../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi } from '../../../../proto/kafka/messages/records.ts';
import { endTxnApi, txnOffsetCommitApi } from '../../../../proto/kafka/messages/transactions.ts';
import type { Encodable, KafkaApi } from '../../../../proto/kafka/schema.ts';
import { startCluster } from '../../../sim/scenarios/setup.ts';

const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
const run = <Result>(pending: Promise<Result>) => world.time.complete(pending, 30_000);
const { topicId } = await run(
  client.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1 }),
);
await run(client.producer().send({ topic: 'orders', partition: 0, value: 'first' }));
const kafka = await run(cluster.connectKafka(1));
const send = <Api extends KafkaApi>(
  api: Api,
  version: number,
  request: Encodable<Api['request']>,
) => run(kafka.send(api, version, request));
const fetchFirst = (groupId: string, version = 7) =>
  send(offsetFetchApi, version, { groupId, topics: [{ name: 'orders', partitionIndexes: [0] }] });
const fetchedWithoutCoordinator = await fetchFirst('early', 1);
const stableWithoutCoordinator = await send(offsetFetchApi, 7, {
  groupId: 'early',
  topics: [{ name: 'orders', partitionIndexes: [0] }],
  requireStable: true,
});
await send(findCoordinatorApi, 0, { key: 'any' });
await world.time.advance(2_000);

async function commit(groupId: string, partition: object) {
  const { topics } = await send(offsetCommitApi, 8, {
    groupId,
    topics: [{ name: 'orders', partitions: [partition] }],
  });
  return topics[0]?.partitions[0]?.errorCode;
}

async function joinClassic(groupId: string, protocolType = 'consumer', sessionTimeoutMs = 60_000) {
  const request = {
    groupId,
    protocolType,
    sessionTimeoutMs,
    protocols: [{ name: 'range', metadata: encodeSubscription(['orders']) }],
  };
  const { errorCode, memberId } = await send(joinGroupApi, 5, request);
  expect(errorCode).toBe(kafkaErrors.MEMBER_ID_REQUIRED);
  const { generationId } = await send(joinGroupApi, 5, { ...request, memberId });
  const assignment = encodeAssignment([{ topic: 'orders', partitions: [0] }]);
  await send(syncGroupApi, 3, {
    groupId,
    memberId,
    generationId,
    assignments: [{ memberId, assignment }],
  });
  return memberId;
}

describe('FindCoordinator', () => {
  it('gives each key of a batch its own outcome', async () => {
    const { coordinators } = await send(findCoordinatorApi, 6, { coordinatorKeys: ['a', '', 'a'] });
    expect(coordinators).toMatchObject([
      { key: 'a', nodeId: 1, errorCode: 0 },
      { nodeId: -1, errorCode: kafkaErrors.INVALID_GROUP_ID },
    ]);
  });
});

describe('JoinGroup', () => {
  it('puts members that start together into the first generation', async () => {
    const other = await run(cluster.connectKafka(1));
    const request = {
      groupId: 'together',
      protocolType: 'consumer',
      sessionTimeoutMs: 60_000,
      rebalanceTimeoutMs: 10_000,
      protocols: [{ name: 'range', metadata: encodeSubscription(['orders']) }],
    };
    const first = kafka.send(joinGroupApi, 3, request);
    await world.time.advance(200);
    expect(await run(Promise.all([first, other.send(joinGroupApi, 3, request)]))).toMatchObject([
      { generationId: 1, members: [{}, {}] },
      { generationId: 1 },
    ]);
  });
});

describe('Kafka group offsets', () => {
  it('are never reported as absent while there is no coordinator', () => {
    expect(fetchedWithoutCoordinator.topics[0]?.partitions).toMatchObject([
      { errorCode: kafkaErrors.NOT_COORDINATOR },
    ]);
  });

  it('are shared with native clients', async () => {
    await commit('shared', { committedOffset: 1, committedMetadata: 'note' });
    expect((await fetchFirst('shared')).topics[0]?.partitions).toMatchObject([
      { committedOffset: 1, committedLeaderEpoch: -1, metadata: 'note' },
    ]);
    expect(
      await run(client.groups.reset('shared', { topic: 'orders', partition: 0, to: 'earliest' })),
    ).toMatchObject([{ from: 1n }]);
    const topics = [topicId, '00000000-0000-4000-8000-000000000001'].map((id) => ({
      topicId: id,
      partitionIndexes: [0],
    }));
    const { groups } = await send(offsetFetchApi, 10, { groups: [{ groupId: 'shared', topics }] });
    expect(groups[0]?.topics.flatMap(({ partitions }) => partitions)).toMatchObject([
      { committedOffset: 0 },
      { errorCode: kafkaErrors.UNKNOWN_TOPIC_ID },
    ]);
  });

  it('are refused with oversized metadata or for an unknown partition', async () => {
    expect(await commit('bad', { committedMetadata: 'x'.repeat(4_097) })).toBe(
      kafkaErrors.OFFSET_METADATA_TOO_LARGE,
    );
    expect(await commit('bad', { partitionIndex: -1 })).toBe(
      kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION,
    );
  });

  it('are not moved back by a commit that its retry on a newer connection has overtaken', async () => {
    const groupId = 'overtaken';
    const memberId = await joinClassic(groupId);
    const commitOn = (connection: typeof kafka, committedOffset: number) =>
      run(
        connection.send(offsetCommitApi, 8, {
          groupId,
          memberId,
          generationIdOrMemberEpoch: 1,
          topics: [{ name: 'orders', partitions: [{ committedOffset }] }],
        }),
      );
    const committed = async () => (await fetchFirst(groupId)).topics[0]?.partitions[0];
    const abandoned = await run(cluster.connectKafka(1));
    await commitOn(abandoned, 10);
    const newer = await run(cluster.connectKafka(1));
    await commitOn(newer, 20);
    await commitOn(newer, 30);
    await expect(commitOn(abandoned, 20)).rejects.toThrow(/closed/);
    expect(await committed()).toMatchObject({ committedOffset: 30 });
    // The member can still rewind on purpose.
    await commitOn(newer, 5);
    expect(await committed()).toMatchObject({ committedOffset: 5 });
  });

  it('can be changed from outside only after the members have left', async () => {
    const groupId = 'busy';
    const deleteOffset = async () =>
      (await send(offsetDeleteApi, 0, { groupId, topics: [{ name: 'orders', partitions: [{}] }] }))
        .topics[0]?.partitions[0]?.errorCode;
    const deleteGroup = async () =>
      (await send(deleteGroupsApi, 2, { groupsNames: [groupId] })).results[0]?.errorCode;
    const memberId = await joinClassic(groupId);
    expect([await commit(groupId, {}), await deleteOffset(), await deleteGroup()]).toEqual([
      kafkaErrors.UNKNOWN_MEMBER_ID,
      kafkaErrors.GROUP_SUBSCRIBED_TO_TOPIC,
      kafkaErrors.NON_EMPTY_GROUP,
    ]);
    const { results } = await send(deleteGroupsApi, 3, { groupsNames: [groupId] });
    expect(results[0]?.errorMessage).toContain('"busy"');
    await send(leaveGroupApi, 0, { groupId, memberId });
    expect([await commit(groupId, {}), await deleteOffset()]).toEqual([0, 0]);
    expect((await send(offsetFetchApi, 7, { groupId, topics: null })).topics).toEqual([]);
    expect([await deleteGroup(), await deleteGroup()]).toEqual([0, kafkaErrors.GROUP_ID_NOT_FOUND]);
  });

  // The timeouts end at different points between the coordinator's periodic checks.
  it.each([6_000, 6_070, 6_140])(
    'can be deleted as soon as a session of %i ms has timed out',
    async (timeoutMs) => {
      const groupId = `silent-${timeoutMs}`;
      const deleteGroup = async () =>
        (await send(deleteGroupsApi, 2, { groupsNames: [groupId] })).results[0]?.errorCode;
      await commit(groupId, {});
      await joinClassic(groupId, 'consumer', timeoutMs);
      const endMs = world.time.clock.now() + timeoutMs;
      await world.time.advance(timeoutMs - 100);
      expect(await deleteGroup()).toBe(kafkaErrors.NON_EMPTY_GROUP);
      await world.time.advance(endMs - world.time.clock.now());
      expect(await deleteGroup()).toBe(kafkaErrors.NONE);
    },
  );
});

describe('group descriptions', () => {
  it('show a classic group to native clients, with its assignment and lag', async () => {
    const memberId = await joinClassic('classic');
    expect(await run(client.groups.describe('classic'))).toMatchObject({
      type: 'classic',
      state: 'stable',
      assignor: 'range',
      members: [{ memberId, clientId: 'test', owned: ['orders/0'] }],
      partitions: [{ memberId, lagRecords: 1n }, { memberId: '' }],
    });
    expect(
      (await send(consumerGroupDescribeApi, 1, { groupIds: ['classic'] })).groups,
    ).toMatchObject([{ errorCode: kafkaErrors.GROUP_ID_NOT_FOUND }]);
  });

  it('leave the assignments of other protocol types undecoded', async () => {
    await joinClassic('workers', 'connect');
    expect(await run(client.groups.describe('workers'))).toMatchObject({
      protocolType: 'connect',
      members: [{ owned: [] }],
      partitions: [],
    });
  });

  it('show a native group to old and new Kafka clients', async () => {
    const consumer = client.consumer({ group: 'native', topics: ['orders'], from: 'earliest' });
    await run(consumer[Symbol.asyncIterator]().next());
    expect(
      (await send(listGroupsApi, 5, { typesFilter: ['Consumer'], statesFilter: ['STABLE'] }))
        .groups,
    ).toMatchObject([{ groupId: 'native', protocolType: 'consumer' }]);
    const modern = await send(consumerGroupDescribeApi, 1, { groupIds: ['native'] });
    expect(modern.groups[0]?.members[0]?.assignment.topicPartitions).toEqual([
      { topicId, topicName: 'orders', partitions: [0, 1] },
    ]);
    expect(
      (await send(describeGroupsApi, 0, { groups: ['native', 'missing'] })).groups,
    ).toMatchObject([
      {
        members: [
          { memberAssignment: encodeAssignment([{ topic: 'orders', partitions: [0, 1] }]) },
        ],
      },
      { errorCode: 0, groupState: 'Dead' },
    ]);
  });

  it('include the authorized operations of a missing group, unless that is an error', async () => {
    await commit('present', { committedOffset: 1 });
    const request = { groups: ['present', 'missing'], includeAuthorizedOperations: true };
    const operationsAt = async (version: number) =>
      (await send(describeGroupsApi, version, request)).groups.map(
        ({ authorizedOperations }) => authorizedOperations,
      );
    const [all = 0, missing] = await operationsAt(5);
    expect(all).toBeGreaterThan(0);
    expect(missing).toBe(all);
    expect(await operationsAt(6)).toEqual([all, -(2 ** 31)]);
  });
});

describe('a commit in a transaction', () => {
  it('names topics by ID from version 6 on, and reports an outdated member epoch as such', async () => {
    const ids = { transactionalId: 'by-id', groupId: 'by-id', memberId: 'member' };
    await run(client.producer().transaction(() => undefined));
    await world.time.advance(1_000);
    const producer = await send(initProducerIdApi, 4, { ...ids, transactionTimeoutMs: 60_000 });
    const { memberEpoch } = await send(consumerGroupHeartbeatApi, 1, {
      ...ids,
      rebalanceTimeoutMs: 60_000,
      subscribedTopicNames: ['orders'],
      topicPartitions: [],
    });
    const commitIn = async (
      version: number,
      generationIdOrMemberEpoch: number,
      id: string = topicId,
    ) => {
      const topics = [{ name: 'orders', topicId: id, partitions: [{ committedOffset: 1 }] }];
      const request = { ...ids, ...producer, generationIdOrMemberEpoch, topics };
      return (await send(txnOffsetCommitApi, version, request)).topics[0]?.partitions[0]?.errorCode;
    };
    const unknownId = '01234567-89ab-4def-8123-456789abcdef';
    expect(await commitIn(6, memberEpoch, unknownId)).toBe(kafkaErrors.UNKNOWN_TOPIC_ID);
    expect(await commitIn(6, memberEpoch + 1)).toBe(kafkaErrors.STALE_MEMBER_EPOCH);
    expect(await commitIn(5, memberEpoch + 1)).toBe(kafkaErrors.ILLEGAL_GENERATION);
    expect(await commitIn(6, memberEpoch)).toBe(kafkaErrors.NONE);
    await send(endTxnApi, 5, { ...ids, ...producer, committed: true });
    await world.time.advance(1_000);
    expect((await fetchFirst(ids.groupId)).topics[0]?.partitions[0]?.committedOffset).toBe(1);
  });
});

describe('a request that names a member only in part', () => {
  const topics = [{ name: 'orders', partitions: [{ committedOffset: 1 }] }];

  it('cannot commit in a transaction with a generation but no member ID', async () => {
    const ids = { transactionalId: 'evicted', groupId: 'evicting' };
    await run(client.producer().transaction(() => undefined));
    await world.time.advance(1_000);
    const producer = await send(initProducerIdApi, 4, { ...ids, transactionTimeoutMs: 60_000 });
    const commitIn = async (generationIdOrMemberEpoch: number) =>
      (
        await send(txnOffsetCommitApi, 5, {
          ...ids,
          ...producer,
          generationIdOrMemberEpoch,
          topics,
        })
      ).topics[0]?.partitions[0]?.errorCode;
    const memberId = await joinClassic(ids.groupId);
    expect([await commitIn(1), await commitIn(-1)]).toEqual([kafkaErrors.UNKNOWN_MEMBER_ID, 0]);
    await send(leaveGroupApi, 1, { ...ids, memberId });
    expect(await commitIn(1)).toBe(kafkaErrors.UNKNOWN_MEMBER_ID);
  });

  it('commits with a member ID but no epoch only while the group is empty', async () => {
    const request = { groupId: 'assigning', memberId: 'chosen-by-client', topics };
    const commitAlone = async () =>
      (await send(offsetCommitApi, 9, request)).topics[0]?.partitions[0]?.errorCode;
    expect(await commitAlone()).toBe(0);
    await joinClassic(request.groupId);
    expect(await commitAlone()).toBe(kafkaErrors.UNKNOWN_MEMBER_ID);
  });

  it('is not sent to another coordinator for fetching with the epoch of a deleted group', async () => {
    const { groups } = await send(offsetFetchApi, 9, {
      groups: [{ groupId: 'gone', memberEpoch: 5 }],
    });
    expect(groups[0]?.errorCode).toBe(kafkaErrors.STALE_MEMBER_EPOCH);
  });
});

const joinModern = (groupId: string) =>
  send(consumerGroupHeartbeatApi, 1, {
    groupId,
    memberId: 'modern',
    rebalanceTimeoutMs: 60_000,
    subscribedTopicNames: ['orders'],
    topicPartitions: [],
  });

describe('OffsetFetch without a coordinator', () => {
  it('reports the partitions as unstable, which makes librdkafka ask again', () => {
    expect(stableWithoutCoordinator).toMatchObject({
      errorCode: kafkaErrors.NOT_COORDINATOR,
      topics: [
        {
          partitions: [{ errorCode: kafkaErrors.UNSTABLE_OFFSET_COMMIT, committedOffset: -1_000 }],
        },
      ],
    });
  });
});

describe('a mixed group', () => {
  it("is described as a consumer group, with each member's protocol", async () => {
    await joinClassic('mixed');
    await joinModern('mixed');
    const { groups } = await send(consumerGroupDescribeApi, 1, { groupIds: ['mixed'] });
    expect(groups[0]?.members).toMatchObject([
      { memberType: 0, subscribedTopicNames: ['orders'] },
      { memberType: 1 },
    ]);
    expect(await run(client.groups.describe('mixed'))).toMatchObject({
      type: 'consumer',
      members: [
        { protocol: 'classic', owned: ['orders/0'] },
        { protocol: 'consumer', owned: ['orders/1'] },
      ],
    });
  });
});

describe('consumer.* group settings', () => {
  const timeout = 'consumer.session.timeout.ms';
  const alter = async (resourceName: string, values: Record<string, string>) => {
    const configs = Object.entries(values).map(([name, value]) => ({ name, value }));
    const { responses } = await send(incrementalAlterConfigsApi, 1, {
      resources: [{ resourceType: 32, resourceName, configs }],
    });
    return responses[0]?.errorCode;
  };
  const explicit = async (resourceName: string) => {
    const { results } = await send(describeConfigsApi, 4, {
      resources: [{ resourceType: 32, resourceName }],
    });
    return results[0]?.configs
      .filter(({ configSource }) => configSource === 8)
      .map(({ value }) => value);
  };

  it('apply to a running KIP-848 member from its next heartbeat, and create no queue', async () => {
    const { memberEpoch } = await joinModern('tuned');
    const beat = () =>
      send(consumerGroupHeartbeatApi, 1, { groupId: 'tuned', memberId: 'modern', memberEpoch });
    await alter('tuned', { [timeout]: '1500', 'consumer.heartbeat.interval.ms': '400' });
    expect(await beat()).toMatchObject({ heartbeatIntervalMs: 400 });
    await world.time.advance(2_000);
    expect(await beat()).toMatchObject({ errorCode: kafkaErrors.UNKNOWN_MEMBER_ID });
    expect(await run(client.admin.listQueues())).toEqual([]);
  });

  it.each([
    ['lowered', ['60000', '20000'], ['1500', '20000'], 500],
    ['raised', ['1500', '400'], ['60000', '20000'], 20_000],
  ])(
    'cost a punctual member neither its partitions nor its offset when they are %s',
    async (groupId, before, after, intervalMs) => {
      const set = ([sessionMs = '', heartbeatMs = '']: string[]) =>
        alter(groupId, { [timeout]: sessionMs, 'consumer.heartbeat.interval.ms': heartbeatMs });
      await commit(groupId, { committedOffset: 1 });
      await set(before);
      let last = await joinModern(groupId);
      const { memberEpoch } = last;
      await set(after);
      for (let beat = 0; beat < 3; beat++) {
        await world.time.advance(last.heartbeatIntervalMs);
        last = await send(consumerGroupHeartbeatApi, 1, {
          groupId,
          memberId: 'modern',
          memberEpoch,
        });
        expect(last).toMatchObject({ errorCode: 0, memberEpoch, heartbeatIntervalMs: intervalMs });
      }
      expect((await run(client.groups.describe(groupId))).partitions).toMatchObject([
        { memberId: 'modern', committedOffset: 1n },
        { memberId: 'modern' },
      ]);
    },
  );

  it('change together with share.* settings, or not at all', async () => {
    const both = (ms: string, limit: string) =>
      alter('both', { [timeout]: ms, 'share.delivery.count.limit': limit });
    expect(await both('1', '3')).toBe(kafkaErrors.INVALID_CONFIG);
    expect(await both('9000', '0')).toBe(kafkaErrors.INVALID_CONFIG);
    expect(await explicit('both')).toEqual([]);
    await both('9000', '3');
    expect(await explicit('both')).toEqual(['9000', '3']);
  });
});
