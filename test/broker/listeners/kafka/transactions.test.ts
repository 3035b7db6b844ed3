import { beforeAll, describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { deleteRecordsApi } from '../../../../proto/kafka/messages/admin.ts';
import { deleteGroupsApi, offsetFetchApi } from '../../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi, produceApi } from '../../../../proto/kafka/messages/records.ts';
import {
  addOffsetsToTxnApi,
  addPartitionsToTxnApi,
  describeProducersApi,
  describeTransactionsApi,
  endTxnApi,
  listTransactionsApi,
  txnOffsetCommitApi,
} from '../../../../proto/kafka/messages/transactions.ts';
import { groupsTopic, transactionsTopic } from '../../../../proto/metadata/topic-name.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import {
  startTransactionCluster,
  type TransactionCluster,
} from '../../../sim/scenarios/transaction-cluster.ts';

let scenario: TransactionCluster;
beforeAll(async () => {
  scenario = await startTransactionCluster();
  const { client, run } = scenario;
  await run(client.producer().transaction(() => undefined));
  await run(client.groups.reset('g', { topic: 'in', to: 'earliest' }));
});

function connect(topic: string, select: string | number) {
  return scenario.run(scenario.cluster.connectKafka(scenario.leaderOf(topic, select).id));
}

/** A producer that writes its own ID to `out/0`. Its methods resolve to error codes. */
async function openProducer(transactionalId: string, transactionTimeoutMs = 60_000) {
  const { run, time, output } = scenario;
  const [coordinator, leader] = [
    await connect(transactionsTopic, transactionalId),
    await connect('out', 0),
  ];
  const { producerId, producerEpoch, errorCode } = await run(
    coordinator.send(initProducerIdApi, 4, { transactionalId, transactionTimeoutMs }),
  );
  const ref = { transactionalId, producerId, producerEpoch };
  return {
    ref,
    errorCode,
    coordinator,
    leader,
    async add(names = ['out'], connection = coordinator) {
      const { resultsByTopic } = await run(
        connection.send(addPartitionsToTxnApi, 3, {
          ...ref,
          topics: names.map((name) => ({ name, partitions: [0] })),
        }),
      );
      return resultsByTopic.map(
        ({ resultsByPartition }) => resultsByPartition[0]?.partitionErrorCode,
      );
    },
    write: async (
      version: number,
      baseSequence: number,
      overrides: { acks?: number; transactionalId?: string | null } = {},
    ) => {
      const builder = new BatchBuilder({ maxBytes: 1024 });
      builder.append(time.clock.wall(), null, transactionalId);
      const records = [builder.seal({ ...ref, baseSequence, isTransactional: true })];
      const request = {
        transactionalId,
        acks: -1,
        timeoutMs: 10_000,
        topicData: [{ name: 'out', partitionData: [{ index: 0, records }] }],
        ...overrides,
      };
      return (await run(leader.send(produceApi, version, request))).responses[0]
        ?.partitionResponses[0]?.errorCode;
    },
    end: async (version: number, committed: boolean, connection = coordinator) =>
      (await run(connection.send(endTxnApi, version, { ...ref, committed }))).errorCode,
    visible: async () => (await output()).filter((value) => value === transactionalId).length,
  };
}

describe('an open transaction', () => {
  it('makes the deletion of its records and of its group wait for the markers', async () => {
    const { run, time } = scenario;
    const { ref, write, end, leader } = await openProducer('deleted');
    const group = await connect(groupsTopic, 'done');
    const partitions = [{ partitionIndex: 0, offset: -1, committedOffset: 1 }];
    const topics = [{ name: 'out', partitions }];
    await write(12, 0);
    await run(group.send(txnOffsetCommitApi, 5, { ...ref, groupId: 'done', topics }));
    const deletions = Promise.all([
      leader.send(deleteRecordsApi, 2, { topics, timeoutMs: 5_000 }),
      group.send(deleteGroupsApi, 2, { groupsNames: ['done'] }),
    ]);
    await time.advance(100);
    await end(5, true);
    expect(await run(deletions)).toMatchObject([
      { topics: [{ partitions: [{ errorCode: 0, lowWatermark: 1 }] }] },
      { results: [{ errorCode: 0 }] },
    ]);
  });

  it('refuses a write that has its producer ID but another transactional ID', async () => {
    const victim = await openProducer('victim');
    await openProducer('intruder');
    expect(await victim.write(12, 0)).toBe(0);
    expect(await victim.write(12, 1, { transactionalId: 'intruder' })).toBeGreaterThan(0);
    expect([await victim.end(5, true), await victim.visible()]).toEqual([0, 1]);
  });
});

describe('TV1 transactions', () => {
  it('accept writes only between AddPartitionsToTxn and EndTxn', async () => {
    const producer = await openProducer('bounds');
    expect(await producer.add(['out', 'missing', '__consumer_offsets'])).toEqual([
      kafkaErrors.OPERATION_NOT_ATTEMPTED,
      kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION,
      kafkaErrors.INVALID_TOPIC_EXCEPTION,
    ]);
    expect(await producer.write(9, 0)).toBe(kafkaErrors.INVALID_TXN_STATE);
    await producer.add();
    expect(await producer.write(9, 0, { acks: 1 })).toBe(kafkaErrors.INVALID_REQUEST);
    expect(await producer.write(9, 0, { transactionalId: null })).toBe(kafkaErrors.INVALID_RECORD);
    expect([await producer.write(9, 0), await producer.visible()]).toEqual([0, 0]);
    expect([
      await producer.end(3, true),
      await producer.end(3, true),
      await producer.end(3, false),
    ]).toEqual([0, 0, kafkaErrors.INVALID_TXN_STATE]);
    expect([await producer.visible(), await producer.write(9, 1)]).toEqual([
      1,
      kafkaErrors.INVALID_TXN_STATE,
    ]);
  });

  it('leave no marker in a topic that is being restored, and neither do TV2 transactions', async () => {
    const { client, run, time } = scenario;
    const topic = 'restored';
    const config = { 'guard.lock': '__restoring-x' };
    await run(client.admin.createTopic({ name: topic, partitions: 1, config }));
    const producer = await openProducer('early');
    expect(await producer.add([topic])).toEqual([kafkaErrors.INVALID_RECORD]);
    await producer.end(3, false);
    await expect(
      run(client.producer().transaction((transaction) => transaction.send({ topic, value: 'v' }))),
    ).rejects.toThrow('is being restored');
    await time.advance(1_000);
    const { partitions } = await run(client.admin.describeTopic(topic));
    expect(partitions[0]?.progress[0]?.logEndOffset).toBe(0n);
  });

  it('close the connection of an EndTxn that its retry has overtaken (KAFKA-17754)', async () => {
    const producer = await openProducer('overtaken');
    await producer.add();
    await producer.write(9, 0);
    const newer = await connect(transactionsTopic, 'overtaken');
    await producer.end(3, true, newer);
    await producer.add(['out'], newer);
    await producer.write(9, 1);
    await expect(producer.end(3, true)).rejects.toThrow(/closed/);
    expect([await producer.end(3, false, newer), await producer.visible()]).toEqual([0, 1]);
  });

  it('commit writes that a former leader admitted', async () => {
    const { cluster, client, run, leaderOf, time } = scenario;
    const producer = await openProducer('inherited');
    await producer.add();
    await producer.write(9, 0);
    const to = cluster.brokers.find((node) => node !== leaderOf('out', 0))?.id ?? 0;
    await run(client.admin.electLeader({ topic: 'out', partition: 0 }, { leader: to }));
    await time.advance(500);
    expect([leaderOf('out', 0).id, await producer.end(3, true), await producer.visible()]).toEqual([
      to,
      0,
      1,
    ]);
  });

  it('hold their offsets as unstable until they end', async () => {
    const { run, time } = scenario;
    const { ref, coordinator, end } = await openProducer('offsets');
    const group = await connect(groupsTopic, 'g');
    const topics = [
      {
        name: 'in',
        partitions: [{ partitionIndex: 0, committedOffset: 5 }],
        partitionIndexes: [0],
      },
    ];
    const commit = async () =>
      (await run(group.send(txnOffsetCommitApi, 3, { ...ref, groupId: 'g', topics }))).topics[0]
        ?.partitions[0]?.errorCode;
    const fetch = async (requireStable: boolean) =>
      (await run(group.send(offsetFetchApi, 7, { groupId: 'g', topics, requireStable }))).topics[0]
        ?.partitions[0];
    expect(await commit()).toBe(kafkaErrors.INVALID_TXN_STATE);
    await run(coordinator.send(addOffsetsToTxnApi, 3, { ...ref, groupId: 'g' }));
    expect(await commit()).toBe(0);
    expect([await fetch(false), await fetch(true)]).toMatchObject([
      { committedOffset: 0 },
      { errorCode: kafkaErrors.UNSTABLE_OFFSET_COMMIT },
    ]);
    await end(3, true);
    await time.advance(100);
    expect(await fetch(true)).toMatchObject({ errorCode: 0, committedOffset: 5 });
  });

  it('ask a client that knows KIP-890 to abort after a write outside the transaction', async () => {
    const { write } = await openProducer('abortable');
    expect([await write(10, 0), await write(11, 0)]).toEqual([
      kafkaErrors.INVALID_TXN_STATE,
      kafkaErrors.TRANSACTION_ABORTABLE,
    ]);
  });

  it('report fencing with the code that the request version knows', async () => {
    const zombie = await openProducer('fenced');
    await openProducer('fenced');
    expect([await zombie.end(1, true), await zombie.end(2, true)]).toEqual([
      kafkaErrors.INVALID_PRODUCER_EPOCH,
      kafkaErrors.PRODUCER_FENCED,
    ]);
  });
});

describe('TV2 transactions', () => {
  it('begin with a write, can be listed and described, and end their epoch', async () => {
    const { run } = scenario;
    const { write, end, visible, coordinator, leader, ref } = await openProducer('tv2');
    expect(await write(12, 0)).toBe(0);
    expect(
      await run(
        coordinator.send(listTransactionsApi, 2, {
          stateFilters: ['Ongoing', 'Odd'],
          transactionalIdPattern: 'tv.',
        }),
      ),
    ).toMatchObject({
      unknownStateFilters: ['Odd'],
      transactionStates: [{ transactionalId: 'tv2' }],
    });
    expect(
      (await run(coordinator.send(describeTransactionsApi, 0, { transactionalIds: ['tv2'] })))
        .transactionStates,
    ).toMatchObject([
      { ...ref, transactionState: 'Ongoing', topics: [{ topic: 'out', partitions: [0] }] },
    ]);
    const { topics } = await run(
      leader.send(describeProducersApi, 0, { topics: [{ name: 'out', partitionIndexes: [0] }] }),
    );
    expect(
      topics[0]?.partitions[0]?.activeProducers.filter(
        ({ currentTxnStartOffset }) => currentTxnStartOffset >= 0,
      ),
    ).toMatchObject([{ producerId: ref.producerId }]);
    expect([await end(5, true), await visible(), await write(12, 1)]).toEqual([
      0,
      1,
      kafkaErrors.INVALID_PRODUCER_EPOCH,
    ]);
  });

  it('give a recoverable error to a commit that loses to the timeout (KAFKA-20785)', async () => {
    const { write, end, visible } = await openProducer('slow', 100);
    await write(12, 0);
    await scenario.time.advance(500);
    expect([await end(5, true), await end(5, false), await visible()]).toEqual([
      kafkaErrors.PRODUCER_FENCED,
      0,
      0,
    ]);
  });

  it('refuse a timeout above the maximum', async () => {
    expect((await openProducer('patient', 900_001)).errorCode).toBe(
      kafkaErrors.INVALID_TRANSACTION_TIMEOUT,
    );
  });
});
