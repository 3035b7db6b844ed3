/** Scenarios for producers whose state has left a node's memory (rule memory-changes-no-verdict). */
import { deepStrictEqual, ok } from 'node:assert';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { produceApi } from '../../../proto/kafka/messages/records.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import { createScraper } from './setup.ts';
import { startTransactionCluster } from './transaction-cluster.ts';

const topic = 't';
const maxProducerBytes = 2_048;
const fenced = { grpc: 'PRODUCER_FENCED', kafka: 'INVALID_PRODUCER_EPOCH' };

type Protocol = keyof typeof fenced;

interface Write {
  readonly producerId: number;
  readonly producerEpoch?: number;
  readonly baseSequence?: number;
  readonly partition?: number;
  readonly isLeaderOnly?: boolean;
}

/** Node 2 leads three partitions. Producers 0 to 29 have written to each, in epoch 1. */
async function setUp(protocol: Protocol) {
  const scenario = await startTransactionCluster({ bounds: { maxProducerBytes } });
  const { world, cluster, client, run, time, leaderOf } = scenario;
  const assignment = Array.from({ length: 3 }, () => [2, 3, 4]);
  await run(client.admin.createTopic({ name: topic, assignment }));
  await time.advance(500);

  const { connector } = cluster.clientRuntime('raw');
  /** Resolves to the record's offset, or the name of its error. */
  const send = async ({ partition = 0, isLeaderOnly, ...producer }: Write) => {
    const builder = new BatchBuilder({ maxBytes: 1024 });
    builder.append(Math.floor(time.clock.wall()), null, 'value');
    const records = builder.seal({ producerEpoch: 1, baseSequence: 0, ...producer });
    const leader = leaderOf(topic, partition);
    if (protocol === 'kafka') {
      using connection = await cluster.connectKafka(leader.id);
      const { responses } = await connection.send(produceApi, 9, {
        acks: isLeaderOnly ? 1 : -1,
        timeoutMs: 5_000,
        topicData: [{ name: topic, partitionData: [{ index: partition, records }] }],
      });
      const result = responses[0]?.partitionResponses[0];
      return result?.errorCode ? kafkaErrorName(result.errorCode) : result?.baseOffset;
    }
    const target = { topicId: '' as TopicId, topic, partition: partitionNumber(partition) };
    const channel = connector.connect(`${leader.host}:9092`, 'raw');
    const { partitions } = await channel.unary(
      produceService.produce,
      {
        requestId: 1,
        acks: isLeaderOnly ? 'leader' : 'all',
        timeoutMs: 5_000,
        partitions: [{ ...target, batchBytes: records.length, records: [] }],
        batches: [records],
      },
      { timeoutMs: 10_000 },
    );
    await channel.close();
    const outcome = partitions[0]?.outcome;
    return outcome?.kind === 'receipt' ? outcome.value.baseOffset : outcome?.value.code;
  };
  const write = async (sent: Write, expected: number | string) => {
    const actual = await run(send(sent));
    deepStrictEqual(
      actual,
      expected,
      `rule memory-changes-no-verdict: ${JSON.stringify(sent)} got ${actual}`,
    );
  };
  for (let producerId = 0; producerId < 30; producerId++)
    for (const partition of [0, 1, 2]) await write({ producerId, partition }, producerId);
  for (const node of cluster.brokers) {
    const bytes = await createScraper(world)(node, 'producer_state_bytes');
    ok(bytes !== undefined && bytes > 0 && bytes < 3 * 30 * 43, `all ${bytes} bytes are in memory`);
  }
  return {
    ...scenario,
    write,
    /** Takes turns between the partitions, so that each request finds its producer on disk. */
    expectRemembered: async (producerId: number) => {
      for (const partition of [0, 1, 2]) await write({ producerId, partition }, producerId);
      for (const partition of [0, 1, 2])
        await write({ producerId, partition, producerEpoch: 0 }, fenced[protocol]);
    },
  };
}

/** Retries get their first offset, and old epochs are fenced. */
export async function expectSpilledProducersKnown(protocol: Protocol): Promise<void> {
  const { cluster, time, leaderOf, write, expectRemembered } = await setUp(protocol);
  await expectRemembered(0);
  const first = leaderOf(topic, 0);
  first.kill();
  await time.advance(3_000);
  await expectRemembered(1);
  first.start();
  await time.advance(3_000);
  for (const node of cluster.nodes) node.kill();
  for (const node of cluster.nodes) node.start();
  await time.advance(8_000);
  await expectRemembered(2);
  await write({ producerId: 2, baseSequence: 1 }, 30);
  await write({ producerId: 2, baseSequence: 1 }, 30);
}

/** A deposed leader has saved batches in its snapshots that it must then truncate. */
export async function expectTruncatedBatchesForgotten(protocol: Protocol): Promise<void> {
  const { world, cluster, client, run, time, leaderOf, write, expectRemembered } =
    await setUp(protocol);
  const deposed = leaderOf(topic, 0);
  for (const { id } of cluster.brokers) world.network.cut(deposed.id, id);
  await write({ producerId: 0, baseSequence: 1, isLeaderOnly: true }, 30);
  for (let producerId = 31; producerId < 50; producerId++)
    await write({ producerId, isLeaderOnly: true }, producerId);
  deposed.kill();
  await time.advance(3_000);
  await write({ producerId: 100 }, 30);
  world.network.healAll();
  deposed.start();
  await time.advance(5_000);
  await run(client.admin.electLeader({ topic, partition: 0 }, { leader: deposed.id }));
  await time.advance(500);
  await write({ producerId: 0, baseSequence: 1 }, 31);
  await write({ producerId: 31 }, 32);
  await write({ producerId: 100 }, 30);
  await expectRemembered(5);
}
