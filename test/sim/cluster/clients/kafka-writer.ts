/**
 * An idempotent Kafka producer for one partition. Like Java's, it pipelines five batches and retries
 * them until they are acknowledged. Its records go in the shared ledger, so the final audit checks
 * that none is lost, duplicated or reordered.
 */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { initProducerIdApi, produceApi } from '../../../../proto/kafka/messages/records.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { KafkaBrokers, kafkaErrorName } from './kafka-brokers.ts';
import type { Ledger, SentRecord } from './ledger.ts';

interface PendingBatch {
  readonly record: SentRecord;
  readonly bytes: Buffer;
}

const writerNumber = 80;
const partition = 0;
/** Real clients give up on any error that is in neither of these lists. */
const retriableErrors = [
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'NOT_ENOUGH_REPLICAS',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'KAFKA_STORAGE_ERROR',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'UNKNOWN_TOPIC_ID',
];
const sequenceErrors = ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'UNKNOWN_PRODUCER_ID'];

export class KafkaWriter {
  readonly #cluster: SimCluster;
  readonly #ledger: Ledger;
  readonly #brokers: KafkaBrokers;
  readonly #pending: PendingBatch[] = [];
  #producer: { readonly id: number; nextSequence: number } | undefined;
  #sentCount = 0;
  #isStopped = false;

  constructor(cluster: SimCluster, topic: string, ledger: Ledger) {
    this.#cluster = cluster;
    this.#ledger = ledger;
    this.#brokers = new KafkaBrokers(cluster, 'kafka-writer', topic);
  }

  get isConnected(): boolean {
    return this.#producer !== undefined;
  }

  get inFlight(): number {
    return this.#pending.length;
  }

  get bufferedBytes(): number {
    return this.#pending.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  async run(): Promise<void> {
    while (!this.#isStopped || this.inFlight > 0) {
      if (this.#producer === undefined) await this.#initProducer();
      this.#fillWindow();
      await this.#sendWindow();
      if (this.inFlight > 0) await this.#brokers.refresh();
      await this.#cluster.world.sleep(1 + this.#brokers.random.below(200));
    }
  }

  /** Batches in flight are still retried. */
  stop(): void {
    this.#isStopped = true;
  }

  async #initProducer(): Promise<void> {
    const [response] = await this.#brokers.send(this.#brokers.anyBroker(), initProducerIdApi, 0, [
      {},
    ]);
    if (response?.errorCode === kafkaErrors.NONE)
      this.#producer = { id: response.producerId, nextSequence: 0 };
  }

  #fillWindow(): void {
    const producer = this.#producer;
    if (producer === undefined || this.#isStopped) return;
    while (this.inFlight < limits.maxProducerInFlight) {
      const number = ++this.#sentCount;
      const record: SentRecord = {
        value: `${writerNumber}-${number} kafka`,
        partitionKey: `${this.#brokers.topic}/${partition}`,
        key: undefined,
        writer: writerNumber,
        number,
        acks: 'all',
        outcome: 'in-flight',
        offset: undefined,
        topicId: undefined,
      };
      const builder = new BatchBuilder({ maxBytes: 256, expectedBytes: 256 });
      builder.append(
        Math.floor(this.#cluster.world.time.clock.wall()),
        null,
        Buffer.from(record.value),
        [],
      );
      const bytes = builder.seal({
        producerId: producer.id,
        producerEpoch: 0,
        baseSequence: producer.nextSequence++,
      });
      this.#ledger.sent(record);
      this.#pending.push({ record, bytes });
    }
  }

  async #sendWindow(): Promise<void> {
    const { topic: name, topicId, leaders } = this.#brokers;
    const leaderId = leaders.get(partition)?.leaderId ?? -1;
    const requests = this.#pending.map(({ bytes }) => ({
      acks: -1,
      timeoutMs: 1_500,
      topicData: [{ name, topicId, partitionData: [{ index: partition, records: bytes }] }],
    }));
    const currentEpoch = () => this.#cluster.replica(leaderId, topicId, partition)?.leaderEpoch;
    const epochBefore = currentEpoch();
    const responses = await this.#brokers.send(leaderId, produceApi, 3, requests);
    const epoch = currentEpoch() === epochBefore ? epochBefore : undefined;
    for (const { errorCode, baseOffset } of responses.flatMap(
      (response) => response.responses[0]?.partitionResponses ?? [],
    )) {
      if (errorCode !== kafkaErrors.NONE) return this.#onError(kafkaErrorName(errorCode));
      this.#acknowledgeOldest(baseOffset, epoch);
    }
    if (responses.length < requests.length) this.#cluster.world.reach('kafka produce unanswered');
  }

  /**
   * Kafka's response has no leader epoch. If it changed during the request, the audit cannot tell
   * whether an unclean election was entitled to lose the record, so that is not guaranteed.
   */
  #acknowledgeOldest(offset: number, epoch: number | undefined): void {
    const { world, swarm } = this.#cluster;
    const record = this.#pending.shift()?.record;
    invariant(record !== undefined, 'every response has a batch');
    record.epoch = epoch;
    this.#ledger.acknowledge(record, offset, epoch === undefined && swarm.unclean !== undefined);
    world.note(`ack ${record.value} ${record.partitionKey} ${offset}`);
    world.reach('kafka ack');
  }

  #onError(name: string): void {
    const { world } = this.#cluster;
    world.reach(`kafka produce ${name}`);
    if (retriableErrors.includes(name)) return;
    invariant(sequenceErrors.includes(name), `a Kafka producer can recover from ${name}`);
    // The log has lost this producer's earlier batches. The audit decides whether that was allowed.
    for (const { record } of this.#pending.splice(0)) record.outcome = 'maybe-written';
    this.#producer = undefined;
  }
}
