/** A Kafka transactional producer for scripted scenarios. It sends each request once, when told to. */

import { initProducerIdApi, produceApi } from '../../../proto/kafka/messages/records.ts';
import {
  addOffsetsToTxnApi,
  addPartitionsToTxnApi,
  endTxnApi,
  txnOffsetCommitApi,
} from '../../../proto/kafka/messages/transactions.ts';
import { groupsTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { KafkaTestClient } from '../../support/kafka-client.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { placementOf } from './transaction-cluster.ts';

const requestVersions = {
  1: { produce: 11, offsets: 3, end: 3 },
  2: { produce: 12, offsets: 5, end: 5 },
};

/** Each request resolves to the name of its error code. */
export class ScriptedProducer {
  readonly #cluster: SimCluster;
  readonly #versions: (typeof requestVersions)[1 | 2];
  readonly #connections = new Map<string, Promise<KafkaTestClient>>();
  readonly #sequences = new Map<string, number>();
  ref: { transactionalId: string; producerId: number; producerEpoch: number };

  constructor(cluster: SimCluster, transactionalId: string, transactionVersion: 1 | 2) {
    this.#cluster = cluster;
    this.#versions = requestVersions[transactionVersion];
    this.ref = { transactionalId, producerId: -1, producerEpoch: -1 };
  }

  async init(transactionTimeoutMs = 60_000): Promise<string> {
    const request = { transactionalId: this.ref.transactionalId, transactionTimeoutMs };
    return this.#adopt(await (await this.#coordinator()).send(initProducerIdApi, 4, request));
  }

  async addPartitions(name: string, partitions = [0]): Promise<string> {
    const request = { ...this.ref, topics: [{ name, partitions }] };
    const response = await (await this.#coordinator()).send(addPartitionsToTxnApi, 3, request);
    return nameOf(response.resultsByTopic[0]?.resultsByPartition[0]?.partitionErrorCode);
  }

  async addGroup(groupId: string): Promise<string> {
    const request = { ...this.ref, groupId };
    return nameOf(
      (await (await this.#coordinator()).send(addOffsetsToTxnApi, 3, request)).errorCode,
    );
  }

  /** Writes the record that follows the last acknowledged one, so a call after a failure is a retry. */
  async write(name: string, value: string, index = 0): Promise<string> {
    const { ref } = this;
    const key = `${name}/${index}/${ref.producerEpoch}`;
    const baseSequence = this.#sequences.get(key) ?? 0;
    const builder = new BatchBuilder({ maxBytes: 1024 });
    builder.append(Math.floor(this.#cluster.world.time.clock.wall()), null, value);
    const records = [builder.seal({ ...ref, baseSequence, isTransactional: true })];
    const topicData = [{ name, partitionData: [{ index, records }] }];
    const request = { ...ref, acks: -1, timeoutMs: 10_000, topicData };
    const leader = await this.#connect(name, index);
    const { responses } = await leader.send(produceApi, this.#versions.produce, request);
    const errorCode = responses[0]?.partitionResponses[0]?.errorCode;
    if (errorCode === 0) this.#sequences.set(key, baseSequence + 1);
    return nameOf(errorCode);
  }

  /** Commits offset 1 of a partition. */
  async commitOffset(groupId: string, name: string, partitionIndex = 0): Promise<string> {
    const topics = [{ name, partitions: [{ partitionIndex, committedOffset: 1 }] }];
    const request = { ...this.ref, groupId, topics };
    const coordinator = await this.#connect(groupsTopic, groupId);
    const response = await coordinator.send(txnOffsetCommitApi, this.#versions.offsets, request);
    return nameOf(response.topics[0]?.partitions[0]?.errorCode);
  }

  async end(outcome: 'commit' | 'abort'): Promise<string> {
    const request = { ...this.ref, committed: outcome === 'commit' };
    const coordinator = await this.#coordinator();
    return this.#adopt(await coordinator.send(endTxnApi, this.#versions.end, request));
  }

  #adopt(response: { errorCode: number; producerId: number; producerEpoch: number }): string {
    const { errorCode, producerId, producerEpoch } = response;
    if (errorCode === 0 && producerId >= 0) this.ref = { ...this.ref, producerId, producerEpoch };
    return nameOf(errorCode);
  }

  #coordinator(): Promise<KafkaTestClient> {
    return this.#connect(transactionsTopic, this.ref.transactionalId);
  }

  /** Like Kafka's clients, it has separate connections for coordinators and for records. */
  #connect(topic: string, select: number | string): Promise<KafkaTestClient> {
    const { leader = 0 } = placementOf(this.#cluster, topic, select);
    const key = `${topic}/${select}/${leader}`;
    return this.#connections.getOrInsertComputed(key, () => this.#cluster.connectKafka(leader));
  }
}

function nameOf(errorCode: number | undefined): string {
  return errorCode === undefined ? 'no result' : kafkaErrorName(errorCode);
}
