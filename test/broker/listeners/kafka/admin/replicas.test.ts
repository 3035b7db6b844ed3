import { beforeEach, describe, expect, it } from 'vitest';
import {
  alterPartitionReassignmentsApi,
  describeLogDirsApi,
  electLeadersApi,
  incrementalAlterConfigsApi,
  listPartitionReassignmentsApi,
} from '../../../../../proto/kafka/messages/admin.ts';
import {
  followerRateSetting,
  leaderRateSetting,
} from '../../../../../proto/model/settings/broker-settings.ts';
import { type AdminFixture, adminFixture, errorName } from './admin-fixture.ts';

let admin: AdminFixture;
beforeEach(async () => {
  admin = await adminFixture();
});

async function reassign(replicas: number[] | null, allowReplicationFactorChange = true) {
  const topics = [{ name: 'orders', partitions: [{ partitionIndex: 0, replicas }] }];
  const { responses } = await admin.send(alterPartitionReassignmentsApi, {
    topics,
    allowReplicationFactorChange,
  });
  return errorName(responses[0]?.partitions[0]);
}

async function elect(electionType = 0) {
  const response = await admin.send(electLeadersApi, {
    electionType,
    topicPartitions: [{ topic: 'orders', partitions: [0] }],
  });
  return errorName(response.replicaElectionResults[0]?.partitionResult[0]);
}

const running = async () => (await admin.send(listPartitionReassignmentsApi, {})).topics;

describe('ElectLeaders', () => {
  it('responds once the preferred replica leads, or says why it cannot', async () => {
    expect([await elect(), await elect(1)]).toEqual(['ELECTION_NOT_NEEDED', 'ELECTION_NOT_NEEDED']);
    await reassign([2, 1]);
    expect(await elect()).toBe('NONE');
    expect(await admin.partitionsOf('orders')).toMatchObject([{ leaderId: 2 }]);
    admin.cluster.node(2)?.pause();
    await admin.time.advance(3_000);
    expect(await elect()).toBe('PREFERRED_LEADER_NOT_AVAILABLE');
  });
});

describe('AlterPartitionReassignments', () => {
  it('accepts the current assignment and refuses invalid changes', async () => {
    expect(await reassign([1, 2])).toBe('NONE');
    expect(await reassign(null)).toBe('NO_REASSIGNMENT_IN_PROGRESS');
    expect(await reassign([])).toBe('INVALID_REPLICA_ASSIGNMENT');
    expect(await reassign([1, 2, 3], false)).toBe('INVALID_REPLICATION_FACTOR');
  });

  it.each([
    [leaderRateSetting, '1'],
    [followerRateSetting, '3'],
  ])('is held back by %s until that is removed', { tags: 'slow' }, async (name, resourceName) => {
    const throttle = (configOperation: number) =>
      admin.send(incrementalAlterConfigsApi, {
        resources: [
          { resourceType: 4, resourceName, configs: [{ name, value: '1000', configOperation }] },
        ],
      });
    const producer = admin.client.producer({ compression: 'none' });
    for (let count = 0; count < 4; count++)
      await admin.run(producer.send({ topic: 'orders', value: Buffer.alloc(900_000) }));
    await throttle(0);
    await reassign([1, 3]);
    await admin.time.advance(3_000);
    expect(await running()).toMatchObject([
      { name: 'orders', partitions: [{ addingReplicas: [3], removingReplicas: [2] }] },
    ]);
    await throttle(1);
    await admin.time.advance(3_000);
    expect(await running()).toEqual([]);
  });
});

describe('DescribeLogDirs', () => {
  it('reports the sizes of the requested local replicas', async () => {
    await admin.run(admin.client.producer().send({ topic: 'orders', value: 'a' }));
    const { results } = await admin.send(describeLogDirsApi, {});
    expect(results[0]?.topics[0]?.partitions[0]?.partitionSize).toBeGreaterThan(0);
    expect((await admin.send(describeLogDirsApi, { topics: [] })).results).toMatchObject([
      { topics: [] },
    ]);
  });
});
