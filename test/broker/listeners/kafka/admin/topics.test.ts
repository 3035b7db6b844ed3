import { beforeAll, describe, expect, it } from 'vitest';
import {
  createPartitionsApi,
  createTopicsApi,
  deleteRecordsApi,
  deleteTopicsApi,
} from '../../../../../proto/kafka/messages/admin.ts';
import { type AdminFixture, adminFixture, errorName } from './admin-fixture.ts';

let admin: AdminFixture;
beforeAll(async () => {
  admin = await adminFixture();
});

const defaults = { numPartitions: -1, replicationFactor: -1 };

describe('CreateTopics', () => {
  it('reports the defaults that it would apply, and creates nothing when validating', async () => {
    const { topics } = await admin.send(createTopicsApi, {
      topics: [{ ...defaults, name: 'dry' }],
      validateOnly: true,
    });
    expect(topics).toMatchObject([{ errorCode: 0, numPartitions: 1, replicationFactor: 3 }]);
    expect(await admin.partitionsOf('dry')).toEqual([]);
  });

  it('places replicas as assigned, whatever the order of the partitions', async () => {
    const assignments = [
      { partitionIndex: 1, brokerIds: [3, 1] },
      { partitionIndex: 0, brokerIds: [2, 3] },
    ];
    await admin.send(createTopicsApi, { topics: [{ ...defaults, name: 'placed', assignments }] });
    expect(await admin.partitionsOf('placed')).toMatchObject([
      { replicaNodes: [2, 3] },
      { replicaNodes: [3, 1] },
    ]);
  });

  it.each([
    ['TOPIC_ALREADY_EXISTS', { name: 'orders' }],
    ['INVALID_TOPIC_EXCEPTION', { name: '__consumer_offsets' }],
    ['INVALID_PARTITIONS', { numPartitions: 0 }],
    ['INVALID_REPLICATION_FACTOR', { replicationFactor: 4 }],
    ['INVALID_REPLICA_ASSIGNMENT', { assignments: [{ partitionIndex: 1, brokerIds: [1] }] }],
    ['INVALID_REPLICA_ASSIGNMENT', { assignments: [{ partitionIndex: 0, brokerIds: [-1] }] }],
    ['INVALID_CONFIG', { configs: [{ name: 'retention.ms', value: null }] }],
  ])('fails only the invalid topic, with %s for %j', async (error, invalid) => {
    const { topics } = await admin.send(createTopicsApi, {
      topics: [
        { ...defaults, name: 'bad', ...invalid },
        { ...defaults, name: 'good' },
      ],
      validateOnly: true,
    });
    expect(topics.map(errorName)).toEqual([error, 'NONE']);
  });

  it('refuses a topic that is listed twice', async () => {
    const topic = { ...defaults, name: 'twice' };
    const { topics } = await admin.send(createTopicsApi, { topics: [topic, topic] });
    expect(topics.map(errorName)).toEqual(['INVALID_REQUEST']);
  });
});

describe('DeleteTopics', () => {
  it('deletes by ID, and never a later topic of the same name', async () => {
    const create = () => admin.send(createTopicsApi, { topics: [{ ...defaults, name: 'reused' }] });
    const request = { topics: [{ topicId: (await create()).topics[0]?.topicId }] };
    expect((await admin.send(deleteTopicsApi, request)).responses).toMatchObject([
      { name: 'reused', errorCode: 0 },
    ]);
    await create();
    expect((await admin.send(deleteTopicsApi, request)).responses.map(errorName)).toEqual([
      'UNKNOWN_TOPIC_ID',
    ]);
    expect(await admin.partitionsOf('reused')).toHaveLength(1);
  });
});

describe('CreatePartitions', () => {
  it('validates and applies an assignment of the new partitions', async () => {
    const grow = async (brokerIds: number[], validateOnly: boolean) => {
      const topics = [{ name: 'orders', count: 2, assignments: [{ brokerIds }] }];
      return errorName(
        (await admin.send(createPartitionsApi, { topics, validateOnly })).results[0],
      );
    };
    expect(await grow([3], false)).toBe('INVALID_REPLICA_ASSIGNMENT');
    expect(await grow([1, 3], true)).toBe('NONE');
    expect(await grow([3, 2], false)).toBe('NONE');
    expect((await admin.partitionsOf('orders'))?.[1]?.replicaNodes).toEqual([3, 2]);
  });
});

describe('DeleteRecords', () => {
  it('deletes up to an offset or the high watermark, but not beyond', async () => {
    const producer = admin.client.producer();
    for (const value of 'abc')
      await admin.run(producer.send({ topic: 'orders', partition: 0, value }));
    const deleteBefore = async (offset: number, partitionIndex = 0) => {
      const { topics } = await admin.send(deleteRecordsApi, {
        topics: [{ name: 'orders', partitions: [{ partitionIndex, offset }] }],
      });
      const result = topics[0]?.partitions[0];
      return [errorName(result), result?.lowWatermark];
    };
    expect(await deleteBefore(1)).toEqual(['NONE', 1]);
    expect(await deleteBefore(4)).toEqual(['OFFSET_OUT_OF_RANGE', -1]);
    expect(await deleteBefore(1, -1)).toEqual(['UNKNOWN_TOPIC_OR_PARTITION', -1]);
    expect(await deleteBefore(-1)).toEqual(['NONE', 3]);
  });
});
