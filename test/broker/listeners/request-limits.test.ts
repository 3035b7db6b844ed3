import { describe, expect, it } from 'vitest';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { deleteTopicsApi } from '../../../proto/kafka/messages/admin.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import { describeProducersApi } from '../../../proto/kafka/messages/transactions.ts';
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
