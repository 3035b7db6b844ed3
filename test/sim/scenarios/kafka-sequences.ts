/** Scenarios for the sequence numbers of Kafka producers. They run as tests, and against mutants. */
import { deepStrictEqual } from 'node:assert';
import { initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import { addPartitionsToTxnApi, endTxnApi } from '../../../proto/kafka/messages/transactions.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { BatchBuilder, type BatchSeal } from '../../../proto/records/batch-builder.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import { startTransactionCluster } from './transaction-cluster.ts';

const topic = 't';
const transactionalId = 'writer';
const retry = 'REQUEST_TIMED_OUT';
const notLeader = 'NOT_LEADER_OR_FOLLOWER';
const outOfOrder = 'OUT_OF_ORDER_SEQUENCE_NUMBER';
const kafkajs = { version: 7 };

interface WriteOptions extends Partial<BatchSeal> {
  readonly node?: number;
  readonly version?: number;
}

/** A cluster in which node 2 leads the topic's one partition, and nodes 3 and 4 follow. */
async function setUp() {
  const scenario = await startTransactionCluster();
  const { cluster, client, run, time, leaderOf } = scenario;
  const settle = async (change: Promise<unknown>) => {
    await run(change);
    await time.advance(500);
  };
  const create = () => settle(client.admin.createTopic({ name: topic, assignment: [[2, 3, 4]] }));
  /** Sends one record, and checks its offset or the name of its error. */
  const write = async (
    baseSequence: number,
    expected: number | string,
    options: WriteOptions = {},
  ) => {
    const { node = leaderOf(topic, 0).id, version = 9, ...seal } = options;
    const builder = new BatchBuilder({ maxBytes: 1024 });
    builder.append(Math.floor(time.clock.wall()), null, 'value');
    const records = builder.seal({ producerId: 7, producerEpoch: 0, baseSequence, ...seal });
    const connection = await run(cluster.connectKafka(node));
    const { responses } = await run(
      connection.send(produceApi, version, {
        transactionalId: seal.isTransactional ? transactionalId : null,
        acks: -1,
        timeoutMs: 1000,
        topicData: [{ name: topic, partitionData: [{ records }] }],
      }),
    );
    const result = responses[0]?.partitionResponses[0];
    const actual = result?.errorCode ? kafkaErrorName(result.errorCode) : result?.baseOffset;
    deepStrictEqual(
      actual,
      expected,
      `rule reject-sequence-gaps: sequence ${baseSequence} got ${actual}, not ${expected}`,
    );
  };
  await create();
  return {
    ...scenario,
    write,
    create,
    remove: () => settle(client.admin.deleteTopic(topic)),
    moveLeader: (to: number) =>
      settle(client.admin.electLeader({ topic, partition: 0 }, { leader: to })),
  };
}

export const sequenceScenarios: Readonly<Record<string, () => Promise<void>>> = {
  async 'a deposed leader does not report a gap in its stale log'() {
    const { write, world, time } = await setUp();
    await write(0, 0);
    for (const peer of [1, 3, 4].map(nodeId)) {
      world.network.cut(nodeId(2), peer);
      world.network.cut(peer, nodeId(2));
    }
    await time.advance(10_000);
    await write(1, 1);
    await write(2, notLeader, { node: 2 });
    await write(2, 2);
  },

  async 'only the batches directly behind a refused one are told to retry'() {
    const { write, moveLeader } = await setUp();
    await write(0, 0);
    await write(1, notLeader, { node: 3 });
    await moveLeader(3);
    await write(2, retry);
    await write(3, retry);
    await write(9, outOfOrder);
    await write(2, outOfOrder);
    await write(1, 1);
  },

  async 'a producer continues in a recreated topic, but not past a refused batch'() {
    const { write, create, remove } = await setUp();
    await write(0, 0, kafkajs);
    await remove();
    await create();
    await write(1, 0, kafkajs);
    await remove();
    await write(2, 'UNKNOWN_TOPIC_OR_PARTITION', { ...kafkajs, node: 2 });
    await create();
    await write(3, retry, kafkajs);
    await write(2, 0, kafkajs);
    await write(3, 1, kafkajs);
  },

  async 'a batch does not overtake one that another broker refused'() {
    const { write, moveLeader } = await setUp();
    await write(0, notLeader, { node: 3 });
    await write(1, retry);
    await moveLeader(4);
    await write(1, retry, kafkajs);
    await write(0, 0);
    await write(1, 1);
  },

  async 'a batch is not acknowledged as the retry of an aborted one, even after a failover'() {
    const { write, cluster, client, run, leaderOf, moveLeader } = await setUp();
    await run(client.producer().transaction(() => undefined));
    const coordinator = await run(
      cluster.connectKafka(leaderOf(transactionsTopic, transactionalId).id),
    );
    const { producerId, producerEpoch } = await run(
      coordinator.send(initProducerIdApi, 4, { transactionalId, transactionTimeoutMs: 60_000 }),
    );
    const producer = { transactionalId, producerId, producerEpoch, isTransactional: true };
    const topics = [{ name: topic, partitions: [0] }];
    const begin = () => run(coordinator.send(addPartitionsToTxnApi, 3, { ...producer, topics }));
    for (const [sequence, committed] of [true, false].entries()) {
      await begin();
      await write(sequence, 2 * sequence, producer);
      await run(coordinator.send(endTxnApi, 3, { ...producer, committed }));
    }
    await begin();
    await write(1, 'UNKNOWN_PRODUCER_ID', producer);
    await moveLeader(3);
    await write(1, 'UNKNOWN_PRODUCER_ID', producer);
    await write(0, 0, producer);
    await write(2, 4, producer);
    await write(2, 4, producer);
  },
};
