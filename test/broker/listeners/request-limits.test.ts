import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { deleteTopicsApi } from '../../../proto/kafka/messages/admin.ts';
import { findCoordinatorApi } from '../../../proto/kafka/messages/groups.ts';
import { listOffsetsApi, metadataApi } from '../../../proto/kafka/messages/records.ts';
import {
  alterShareGroupOffsetsApi,
  describeShareGroupOffsetsApi,
} from '../../../proto/kafka/messages/share-groups.ts';
import { describeProducersApi } from '../../../proto/kafka/messages/transactions.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';

const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
const run = <Result>(pending: Promise<Result>) => world.time.complete(pending, 30_000);
await run(client.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1 }));
const kafka = await run(cluster.connectKafka(1));
const grpc = cluster.clientRuntime('own').connector.connect(cluster.addresses[0] ?? '', 'control');
const options = { timeoutMs: 10_000 };

describe('a name over the limit', () => {
  const name = 'x'.repeat(17_000);

  it('fails a Kafka request with the limit, once for each distinct partition', async () => {
    const topic = { name, partitionIndexes: [0, 1, 0] };
    const { topics } = await run(kafka.send(describeProducersApi, 0, { topics: [topic, topic] }));
    const refused = {
      errorCode: kafkaErrors.INVALID_REQUEST,
      errorMessage: 'field name has 17000 characters, but the limit is 1024; use a shorter value',
    };
    expect(topics).toMatchObject([{ name, partitions: [refused, refused] }]);
  });

  it('keeps the rest of a Kafka request from taking effect', async () => {
    await run(kafka.send(deleteTopicsApi, 5, { topicNames: ['orders', name] }));
    expect((await run(client.admin.describeTopic('orders'))).partitions).toHaveLength(2);
  });

  it('fails only its own topic in Metadata, which a producer sends for all its topics', async () => {
    const { topics } = await run(
      kafka.send(metadataApi, 9, { topics: [{ name }, { name: 'orders' }] }),
    );
    expect(topics.map(({ errorCode }) => errorCode)).toEqual([
      kafkaErrors.INVALID_TOPIC_EXCEPTION,
      0,
    ]);
  });

  it('fails a gRPC request with the limit', async () => {
    const request = { topics: [name], minRevision: revision(0), linearizable: false };
    await expect(run(grpc.unary(metadataService.getMetadata, request, options))).rejects.toThrow(
      'field topics has 17000 characters, but the limit is 1024',
    );
  });
});

describe('a long list', () => {
  const repeated = <Item>(length: number, item: Item) => Array.from({ length }, () => item);

  it('fails a Kafka request with the limit', async () => {
    const topic = { name: 'orders', partitionIndexes: repeated(30_000, 0) };
    const { topics } = await run(kafka.send(describeProducersApi, 0, { topics: [topic] }));
    expect(topics[0]?.partitions[0]?.errorMessage).toMatch(/more than 25\d{3} elements/);
  });

  it('fails a gRPC request if the total of its lists is over the limit', async () => {
    const partitions = repeated(80_000, partitionNumber(0));
    const topic = { topic: 'orders', topicId: noTopicId, partitions, assignedGenerations: [] };
    const request = { group: 'g', generation: 0, partitions: [topic, topic] };
    await expect(run(grpc.unary(groupService.fetchOffsets, request, options))).rejects.toThrow(
      'more than 150000 elements',
    );
  });

  it('may name all the groups of a large cluster in FindCoordinator', async () => {
    const request = { coordinatorKeys: repeated(80_000, 'g') };
    const { coordinators } = await run(kafka.send(findCoordinatorApi, 4, request));
    expect(coordinators).toMatchObject([{ key: 'g', errorCode: 0 }]);
  });

  it('keeps its order when it is served over several turns', async () => {
    const partitions = Array.from({ length: 2_500 }, (_, index) => ({
      partitionIndex: 2_499 - index,
      timestamp: -1,
    }));
    const { topics } = await run(
      kafka.send(listOffsetsApi, 7, { topics: [{ name: 'orders', partitions }] }),
    );
    expect(topics[0]?.partitions.filter(({ errorCode }) => errorCode === 0)).toMatchObject([
      { partitionIndex: 1 },
      { partitionIndex: 0 },
    ]);
  });

  it('resets a repeated partition of a queue once, to its last offset', async () => {
    await run(client.producer().send({ topic: 'orders', partition: 0, value: 'job' }));
    const timeReset = async (count: number) => {
      const partitions = [...repeated(count, { startOffset: 0 }), { startOffset: 1 }];
      const startMs = world.time.now();
      await run(
        kafka.send(alterShareGroupOffsetsApi, 0, {
          groupId: 'q',
          topics: [{ topicName: 'orders', partitions }],
        }),
      );
      return world.time.now() - startMs;
    };
    const withCreationMs = await timeReset(0);
    expect(await timeReset(1_000)).toBeLessThan(withCreationMs);
    const query = { groupId: 'q', topics: [{ topicName: 'orders', partitions: [0] }] };
    const { groups } = await run(kafka.send(describeShareGroupOffsetsApi, 0, { groups: [query] }));
    expect(groups[0]?.topics[0]?.partitions).toMatchObject([{ startOffset: 1 }]);
  });
});
