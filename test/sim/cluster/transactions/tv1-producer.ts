/**
 * A Kafka producer of transaction version 1, whose epoch stays the same from one transaction to the
 * next. Some of its requests arrive late: an EndTxn during the next transaction (KAFKA-17754), or a
 * Produce after the abort.
 */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { findCoordinatorApi } from '../../../../proto/kafka/messages/groups.ts';
import { initProducerIdApi, produceApi } from '../../../../proto/kafka/messages/records.ts';
import { addPartitionsToTxnApi, endTxnApi } from '../../../../proto/kafka/messages/transactions.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { keyedBatch } from '../../../broker/storage/cleaner/keyed-batches.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';
import { choose } from '../../world.ts';
import { KafkaConnections } from './kafka-connections.ts';
import type { PlannedRecord, TransactionStage } from './stage.ts';

/** Sends a request and returns its error code. */
type Request = (connection: KafkaTestClient) => Promise<number | undefined>;

const transactionalId = 'tx-kafka';
const maxAttempts = 12;
const fatalCodes: readonly (number | undefined)[] = [
  kafkaErrors.PRODUCER_FENCED,
  kafkaErrors.INVALID_PRODUCER_EPOCH,
  kafkaErrors.INVALID_PRODUCER_ID_MAPPING,
  kafkaErrors.INVALID_TXN_STATE,
];

export class Tv1Producer {
  readonly #stage: TransactionStage;
  readonly #random: SeededRandom;
  readonly #connections: KafkaConnections;
  readonly #sequences = new Map<string, number>();
  /** Late requests that arrive at the worst moment, after the next transaction's first write. */
  readonly #untilNextWrite: (() => void)[] = [];
  #identity = { transactionalId, producerId: -1, producerEpoch: -1 };
  #coordinator: number | undefined;

  constructor(stage: TransactionStage) {
    this.#stage = stage;
    this.#random = stage.cluster.world.random.fork(transactionalId);
    this.#connections = new KafkaConnections(stage.cluster);
  }

  /** After any failure it starts a new epoch, as Kafka's clients do. */
  async run(): Promise<void> {
    for (let isReady = false; this.#stage.phase === 'running';) {
      isReady = await (isReady ? this.#transact() : this.#init());
      if (this.#random.below(2) === 0) await this.#stage.pause(this.#random);
    }
  }

  #init(): Promise<boolean> {
    this.#sequences.clear();
    const request = { transactionalId, transactionTimeoutMs: this.#stage.plan.timeoutMs };
    let identity = this.#identity;
    return this.#callCoordinator(async (connection) => {
      const { errorCode, producerId, producerEpoch } = await connection.send(
        initProducerIdApi,
        1,
        request,
      );
      identity = { transactionalId, producerId, producerEpoch };
      return errorCode;
    }).finally(() => {
      this.#identity = identity;
    });
  }

  /** Returns whether the epoch can be used for another transaction. */
  async #transact(): Promise<boolean> {
    const planned = this.#stage.draw(transactionalId, this.#random);
    let isWritten = true;
    const late = this.#untilNextWrite.splice(0);
    for (const record of planned.records) {
      isWritten &&= await this.#write(record);
      for (const deliver of late.splice(0)) deliver();
    }
    await this.#stage.maybeStall(this.#random);
    const request = { ...this.#identity, committed: isWritten && this.#random.below(3) > 0 };
    const end: Request = async (connection) =>
      (await connection.send(endTxnApi, 1, request)).errorCode;
    if (this.#random.below(3) === 0) this.#sendLate('EndTxn', this.#coordinator, end);
    const hasEnded = await this.#callCoordinator(end);
    const outcome = hasEnded ? 'commit' : 'unknown';
    this.#stage.report(planned, 'TV1 transaction', request.committed ? outcome : 'abort');
    return hasEnded && isWritten;
  }

  async #write(record: PlannedRecord): Promise<boolean> {
    const topics = [{ name: record.topic, partitions: [record.partition] }];
    const isAdded = await this.#callCoordinator(async (connection) => {
      const response = await connection.send(addPartitionsToTxnApi, 1, {
        ...this.#identity,
        topics,
      });
      return response.resultsByTopic[0]?.resultsByPartition[0]?.partitionErrorCode;
    });
    if (!isAdded) return false;
    const produce = this.#produceRequest(record);
    const leader = () => this.#connections.leaderOf(record);
    if (this.#random.below(20) > 0)
      return this.#retry(() => this.#connections.call(leader(), produce));
    this.#sendLate('Produce', leader(), produce);
    return false;
  }

  #produceRequest({ topic, partition, key, value }: PlannedRecord): Request {
    const baseSequence = this.#sequences.get(`${topic}/${partition}`) ?? 0;
    this.#sequences.set(`${topic}/${partition}`, baseSequence + 1);
    const seal = { ...this.#identity, baseSequence, isTransactional: true };
    const timestamp = Math.floor(this.#stage.cluster.world.time.clock.wall());
    const records = [keyedBatch({ baseOffset: 0, seal }, [{ key, value, timestamp }])];
    const topicData = [{ name: topic, partitionData: [{ index: partition, records }] }];
    return async (connection) => {
      const response = await connection.send(produceApi, 7, {
        transactionalId,
        acks: -1,
        timeoutMs: 1_000,
        topicData,
      });
      return response.responses[0]?.partitionResponses[0]?.errorCode;
    };
  }

  #sendLate(api: string, node: number | undefined, request: Request): void {
    const { world } = this.#stage.cluster;
    const delay =
      this.#random.below(2) === 0
        ? world.sleep(this.#random.below(choose(this.#random, [30, 200, 2_000])))
        : new Promise<void>((resolve) => this.#untilNextWrite.push(resolve));
    this.#connections.sendLate(node, delay, async (connection) => {
      const code = await request(connection).catch(() => undefined);
      world.reach(`late ${api} ${code === 0 ? 'accepted' : 'refused'}`);
    });
  }

  #callCoordinator(request: Request): Promise<boolean> {
    return this.#retry(async () => {
      this.#coordinator ??= await this.#findCoordinator();
      const code = await this.#connections.call(this.#coordinator, request);
      if (code !== 0) this.#coordinator = undefined;
      return code;
    });
  }

  async #findCoordinator(): Promise<number | undefined> {
    const { id } = choose(this.#random, this.#stage.cluster.brokers);
    const response = await this.#connections.call(id, (connection) =>
      connection.send(findCoordinatorApi, 1, { key: transactionalId, keyType: 1 }),
    );
    return response?.errorCode === 0 ? response.nodeId : undefined;
  }

  async #retry(attempt: () => Promise<number | undefined>): Promise<boolean> {
    for (let failures = 1; failures <= maxAttempts; failures++) {
      const code = await attempt();
      if (code === 0) return true;
      await this.#stage.cluster.world.sleep(20 * failures);
      if (fatalCodes.includes(code)) break;
    }
    return false;
  }
}
