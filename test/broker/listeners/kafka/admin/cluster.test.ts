import { beforeAll, describe, expect, it } from 'vitest';
import {
  createTopicsApi,
  describeClusterApi,
  describeQuorumApi,
  describeTopicPartitionsApi,
  updateFeaturesApi,
} from '../../../../../proto/kafka/messages/admin.ts';
import type { Decoded, RequestOf } from '../../../../../proto/kafka/schema.ts';
import { type AdminFixture, adminFixture, errorName } from './admin-fixture.ts';

let admin: AdminFixture;
beforeAll(async () => {
  admin = await adminFixture();
});

describe('DescribeTopicPartitions', () => {
  it('pages through all partitions in the order of their topic names', async () => {
    await admin.send(createTopicsApi, {
      topics: [{ name: 'audit', numPartitions: 4, replicationFactor: 1 }],
    });
    const pages: string[] = [];
    let cursor: RequestOf<typeof describeTopicPartitionsApi>['cursor'] = null;
    do {
      const page: Decoded<typeof describeTopicPartitionsApi.response> = await admin.send(
        describeTopicPartitionsApi,
        { responsePartitionLimit: 2, cursor },
      );
      pages.push(
        page.topics
          .flatMap(({ name, partitions }) =>
            partitions.map(({ partitionIndex }) => `${name}/${partitionIndex}`),
          )
          .join(' '),
      );
      cursor = page.nextCursor;
    } while (cursor !== null);
    expect(pages).toEqual(['audit/0 audit/1', 'audit/2 audit/3', 'orders/0']);
  });
});

describe('UpdateFeatures', () => {
  it.each([
    ['highwater.version', 0],
    ['highwater.version', 99],
    ['metadata.version', 2],
  ])('refuses to set %s to %i', async (feature, maxVersionLevel) => {
    const response = await admin.send(updateFeaturesApi, {
      featureUpdates: [{ feature, maxVersionLevel }],
    });
    expect(errorName(response)).toBe('INVALID_UPDATE_VERSION');
  });
});

describe('DescribeCluster', () => {
  it('lists fenced brokers only on request', async () => {
    admin.cluster.node(3)?.pause();
    await admin.time.advance(3_000);
    expect(await admin.send(describeClusterApi, {})).toMatchObject({
      controllerId: 1,
      brokers: [{ brokerId: 1 }, { brokerId: 2 }],
    });
    const { brokers } = await admin.send(describeClusterApi, { includeFencedBrokers: true });
    expect(brokers[2]).toMatchObject({ brokerId: 3, isFenced: true });
  });
});

it('DescribeQuorum shows how far behind a crashed broker is', async () => {
  const { cluster, time, send } = await adminFixture();
  cluster.nodes[2]?.kill();
  await time.advance(5_000);
  const { topics } = await send(describeQuorumApi, {
    topics: [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }],
  });
  const { highWatermark = 0, currentVoters, observers } = topics[0]?.partitions[0] ?? {};
  expect(currentVoters).toMatchObject([{ replicaId: 1, logEndOffset: highWatermark }]);
  expect(observers).toMatchObject([
    { replicaId: 2, logEndOffset: highWatermark },
    { replicaId: 3 },
  ]);
  expect(observers?.[1]?.logEndOffset).toBeLessThan(highWatermark);
});
