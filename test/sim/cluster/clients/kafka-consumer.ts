/**
 * Reads a topic from the beginning as Java's consumer does. After each leader change, it asks where
 * the epoch of its last record ended, to detect a truncated log (KIP-320). It keeps a fetch session
 * with most brokers, and lists every partition to the others.
 */
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { fetchApi, offsetForLeaderEpochApi } from '../../../../proto/kafka/messages/records.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import { batchHeaders } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../../proto/records/record-cursor.ts';
import { FetchSessionClient, partitionsOf } from '../../../support/fetch-session-client.ts';
import type { World } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { KafkaBrokers, type KafkaLeader, kafkaErrorName } from './kafka-brokers.ts';
import type { ObservedRecord } from './reader.ts';

interface Position {
  readonly partition: number;
  offset: number;
  /** The leader epoch of the last record read. */
  recordEpoch: number;
  /** The latest leader epoch whose log is known to contain that record. */
  validatedEpoch: number;
}

/** Java's consumer throws at any other error, except OFFSET_OUT_OF_RANGE. */
const retriableErrors = [
  'NOT_LEADER_OR_FOLLOWER',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'OFFSET_NOT_AVAILABLE',
  'KAFKA_STORAGE_ERROR',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'UNKNOWN_TOPIC_ID',
];

export class KafkaConsumer {
  readonly #cluster: SimCluster;
  readonly #world: World;
  readonly #brokers: KafkaBrokers;
  readonly #sessions = new Map<number, FetchSessionClient>();
  /** A session names its topics in one way, so all fetches have the same version. */
  readonly #version: number;

  constructor(cluster: SimCluster, topic: string) {
    this.#cluster = cluster;
    this.#world = cluster.world;
    this.#brokers = new KafkaBrokers(cluster, 'kafka-reader', topic);
    this.#version = 9 + this.#brokers.random.below(fetchApi.versions[1] - 8);
  }

  /** Throws POSITION_LOST where a real consumer would reset its offset. */
  async *read(signal: AbortSignal): AsyncGenerator<ObservedRecord> {
    const positions = new Map<number, Position>();
    while (!signal.aborted) {
      await this.#brokers.refresh();
      const byLeader = new Map<number, Position[]>();
      for (const [partition, leader] of this.#brokers.leaders) {
        const position = positions.getOrInsert(partition, {
          partition,
          offset: 0,
          recordEpoch: -1,
          validatedEpoch: -1,
        });
        if (await this.#validate(position, leader))
          byLeader.set(leader.leaderId, [...(byLeader.get(leader.leaderId) ?? []), position]);
      }
      for (const [nodeId, led] of byLeader) yield* this.#fetch(nodeId, led);
      await this.#world.sleep(200);
    }
  }

  async #validate(position: Position, { leaderId, leaderEpoch }: KafkaLeader): Promise<boolean> {
    const { partition, offset, recordEpoch, validatedEpoch } = position;
    if (offset > 0 && validatedEpoch !== leaderEpoch) {
      const partitions = [{ partition, currentLeaderEpoch: leaderEpoch, leaderEpoch: recordEpoch }];
      const request = { topics: [{ topic: this.#brokers.topic, partitions }] };
      const [response] = await this.#brokers.send(leaderId, offsetForLeaderEpochApi, 2, [request]);
      const result = response?.topics[0]?.partitions[0];
      if (result === undefined || !this.#isSuccess(result.errorCode)) return false;
      if (result.leaderEpoch !== recordEpoch || result.endOffset < offset)
        this.#losePosition(
          `epoch ${result.leaderEpoch} ends at ${result.endOffset}, but epoch ${recordEpoch} was read to ${offset}`,
        );
      this.#world.reach('kafka position validated');
    }
    position.validatedEpoch = leaderEpoch;
    return true;
  }

  async *#fetch(nodeId: number, positions: readonly Position[]): AsyncGenerator<ObservedRecord> {
    const { topic, topicId, random } = this.#brokers;
    const session = this.#sessions.getOrInsertComputed(
      nodeId,
      () => new FetchSessionClient(random.below(4) > 0),
    );
    const wanted = positions.map(({ partition, offset, validatedEpoch }) => ({
      ...(this.#version < 13 ? { topic } : { topicId }),
      partition,
      currentLeaderEpoch: validatedEpoch,
      fetchOffset: offset,
    }));
    const { isIncremental } = session;
    const request = { minBytes: 1, maxWaitMs: 100, ...session.request(wanted) };
    const [response] = await this.#brokers.send(
      nodeId,
      fetchApi,
      this.#version,
      [request],
      this.#version,
    );
    session.onResponse(response);
    if (response === undefined) return;
    this.#world.reach(`kafka session ${kafkaErrorName(response.errorCode)}`);
    for (const result of partitionsOf(response)) {
      const position = positions.find(({ partition }) => partition === result.partitionIndex);
      invariant(position !== undefined, 'a response has only partitions of the session');
      if (isIncremental)
        this.#world.reach(
          `kafka incremental fetch${result.errorCode === kafkaErrors.FENCED_LEADER_EPOCH ? ' after a leader change' : ''}`,
        );
      if (this.#isSuccess(result.errorCode)) yield* this.#records(position, result);
    }
  }

  *#records(position: Position, result: { readonly records: Buffer }): Generator<ObservedRecord> {
    const { topicId } = this.#brokers;
    const { partition } = position;
    for (const header of batchHeaders(result.records)) {
      const cursor = openBatch(result.records, header);
      invariant(cursor instanceof RecordCursor, 'a fetched batch is intact');
      while (cursor.next()) {
        const value = cursor.value()?.toString() ?? '';
        yield {
          topicId,
          partition,
          offset: cursor.offset,
          leaderEpoch: header.leaderEpoch,
          text: () => value,
        };
      }
      position.offset = header.lastOffset + 1;
      position.recordEpoch = header.leaderEpoch;
    }
  }

  #isSuccess(errorCode: number): boolean {
    const name = kafkaErrorName(errorCode);
    this.#world.reach(`kafka fetch ${name}`);
    if (name === 'NONE') return true;
    if (name === 'OFFSET_OUT_OF_RANGE') this.#losePosition(name);
    if (!retriableErrors.includes(name))
      this.#world.fail('no-defect', `a Kafka consumer cannot recover from ${name}`);
    return false;
  }

  #losePosition(reason: string): never {
    if (this.#cluster.swarm.unclean === undefined)
      this.#world.fail('reads-are-kept', `a Kafka consumer lost its position: ${reason}`);
    throw new HighwaterError('POSITION_LOST', reason);
  }
}
