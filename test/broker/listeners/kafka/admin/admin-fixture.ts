import { kafkaErrors } from '../../../../../proto/kafka/error-codes.ts';
import { describeTopicPartitionsApi } from '../../../../../proto/kafka/messages/admin.ts';
import type { Encodable, KafkaApi } from '../../../../../proto/kafka/schema.ts';
import { startCluster } from '../../../../sim/scenarios/setup.ts';

/** A simulated cluster of three brokers, with the topic `orders` on brokers 1 and 2. */
export async function adminFixture() {
  const {
    world: { time },
    cluster,
    client,
  } = await startCluster(['broker,controller', 'broker', 'broker'], 1_000);
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 90_000);
  await run(client.admin.createTopic({ name: 'orders', assignment: [[1, 2]] }));
  const kafka = await run(cluster.connectKafka(1));
  /** Sends the latest version of a request to broker 1. */
  const send = <Api extends KafkaApi>(api: Api, request: Encodable<Api['request']>) =>
    run(kafka.send(api, api.versions[1], request));
  const partitionsOf = async (name: string) =>
    (await send(describeTopicPartitionsApi, { topics: [{ name }] })).topics[0]?.partitions;
  return { time, cluster, client, run, send, partitionsOf };
}

export type AdminFixture = Awaited<ReturnType<typeof adminFixture>>;

export function errorName(result: { readonly errorCode: number } | undefined): string | undefined {
  return Object.entries(kafkaErrors).find(([, code]) => code === result?.errorCode)?.[0];
}
