/**
 * Changes a cluster at random under one Kafka consumer. After every change, what the consumer has
 * learned through its session must equal the response to a full fetch on a new connection
 * (rule sessions-match-full-fetches).
 */
import { deepStrictEqual, ok } from 'node:assert';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { fetchApi } from '../../../proto/kafka/messages/records.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import {
  type FetchRequest,
  type FetchResponse,
  FetchSessionClient,
  partitionsOf,
} from '../../support/fetch-session-client.ts';
import type { KafkaTestClient } from '../../support/kafka-client.ts';
import { kafkaErrorName } from '../cluster/clients/kafka-brokers.ts';
import { choose } from '../world.ts';
import { startCluster } from './setup.ts';

type Result = ReturnType<typeof partitionsOf>[number];
type Cluster = Awaited<ReturnType<typeof startCluster>>;

interface Position {
  readonly name: string;
  readonly partition: number;
  /** The topic's name or ID, as the request has it. */
  topic: string;
  fetchOffset: number;
  isWanted: boolean;
}

const topics = ['a', 'b'];
const indexes = [0, 1, 2];
const stepCount = 60;
const settleMs = 300;
const maxWaitMs = 3_000;

/** Resolves to the situations that the run has reached. */
export async function runSessionModel(seed: number): Promise<Set<string>> {
  const scene = await startCluster(['broker,controller', 'broker', 'broker'], 2_000, {
    racks: 3,
    coordinators: { partitions: 1, segmentBytes: 1_000_000 },
  });
  const model = new SessionModel(scene, seed);
  await model.start();
  for (let step = 0; step < stepCount; step++) await model.step();
  return model.reached;
}

class SessionModel {
  readonly reached = new Set<string>();
  readonly #scene: Cluster;
  readonly #random: SeededRandom;
  readonly #version: number;
  readonly #session: FetchSessionClient;
  readonly #positions: Position[];
  readonly #topicIds = new Map<string, string>();
  /** The last result that the consumer has for each partition, without its records. */
  readonly #known = new Map<string, unknown>();
  readonly #settings = { isolationLevel: 1, rackId: '' };
  #kafka: KafkaTestClient | undefined;
  #endTransaction: (() => Promise<unknown>) | undefined;

  constructor(scene: Cluster, seed: number) {
    this.#scene = scene;
    this.#random = new SeededRandom(seed);
    this.#version = seed % 2 === 0 ? 12 : 17;
    this.#session = new FetchSessionClient(seed % 3 !== 0);
    this.#positions = topics.flatMap((name) =>
      indexes.map((partition) => ({
        name,
        topic: name,
        partition,
        fetchOffset: 0,
        isWanted: true,
      })),
    );
  }

  async start(): Promise<void> {
    for (const name of topics) await this.#run(this.#create(name));
    for (const position of this.#positions) this.#rewind(position);
    await this.#scene.world.time.advance(settleMs);
    this.#kafka = await this.#run(this.#scene.cluster.connectKafka(2));
  }

  async step(): Promise<void> {
    const { time } = this.#scene.world;
    this.#changeConsumer();
    let isAnswered = false;
    const polling =
      this.#random.below(2) === 0
        ? this.#fetch({ minBytes: 1, maxWaitMs }).finally(() => (isAnswered = true))
        : undefined;
    await time.advance(10);
    await this.#run(this.#changeCluster().catch(() => this.reached.add('refused change')));
    await time.advance(settleMs);
    if (polling !== undefined) {
      const hasNews = (await this.#reference()).some(
        ({ errorCode, records }) => errorCode !== 0 || records.length > 0,
      );
      ok(
        isAnswered || !hasNews,
        'rule sessions-match-full-fetches: a waiting fetch missed records or a failure',
      );
      this.reached.add(isAnswered ? 'woken' : 'timed out');
      this.#consume(await this.#run(polling));
    }
    await this.#compare();
    if (this.#random.below(2) === 0) await this.#compare();
  }

  async #compare(): Promise<void> {
    const expected = await this.#reference();
    const isTight = this.#random.below(4) === 0;
    const results = await this.#run(this.#fetch(isTight ? { maxBytes: 1 } : {}));
    deepStrictEqual(
      expected.map((result) => [keyOf(result), this.#known.get(keyOf(result))]),
      expected.map((result) => [keyOf(result), stateOf(result)]),
      'rule sessions-match-full-fetches: the consumer has outdated offsets or errors',
    );
    const [served, available] = [recordsOf(results), recordsOf(expected)];
    if (isTight)
      ok(
        served.size > 0 || available.size === 0,
        'rule sessions-match-full-fetches: a small fetch got no records',
      );
    else
      deepStrictEqual(
        served,
        available,
        'rule sessions-match-full-fetches: the consumer did not get the records',
      );
    this.#consume(results);
  }

  async #fetch(options: FetchRequest): Promise<Result[]> {
    const { isIncremental } = this.#session;
    const request = { ...this.#session.request(this.#wanted()), ...this.#settings, ...options };
    const response = (await this.#kafka?.send(fetchApi, this.#version, request)) as FetchResponse;
    deepStrictEqual(
      kafkaErrorName(response.errorCode),
      'NONE',
      'rule sessions-match-full-fetches: the session has failed',
    );
    this.#session.onResponse(response);
    const results = partitionsOf(response);
    const wanted = this.#positions.filter(({ isWanted }) => isWanted);
    const keys = wanted.map(({ topic, partition }) => `${topic}/${partition}`);
    for (const key of this.#known.keys()) if (!keys.includes(key)) this.#known.delete(key);
    if (!isIncremental)
      deepStrictEqual(
        results.map(keyOf),
        keys,
        'rule sessions-match-full-fetches: not a full response',
      );
    for (const result of results) {
      const key = keyOf(result);
      ok(
        keys.includes(key),
        `rule sessions-match-full-fetches: the response has ${key}, which the consumer has removed`,
      );
      const isQuiet =
        result.errorCode === 0 && result.records.length === 0 && result.preferredReadReplica < 0;
      const isNews = !isQuiet || this.#known.get(key) !== stateOf(result);
      ok(
        isNews || !isIncremental,
        `rule sessions-match-full-fetches: an incremental response repeats ${key}`,
      );
      this.#known.set(key, stateOf(result));
      this.reached.add(
        result.preferredReadReplica < 0 ? kafkaErrorName(result.errorCode) : 'redirect',
      );
      if (result.lastStableOffset < result.highWatermark) this.reached.add('open transaction');
      if (result.logStartOffset > 0) this.reached.add('deleted records');
    }
    return results;
  }

  async #reference(): Promise<Result[]> {
    using kafka = await this.#run(this.#scene.cluster.connectKafka(2));
    const request = { ...new FetchSessionClient(false).request(this.#wanted()), ...this.#settings };
    return partitionsOf(await this.#run(kafka.send(fetchApi, this.#version, request)));
  }

  #wanted() {
    return this.#positions
      .filter(({ isWanted }) => isWanted)
      .map(({ topic, partition, fetchOffset }) => ({
        ...(this.#version < 13 ? { topic } : { topicId: topic }),
        partition,
        fetchOffset,
      }));
  }

  /** Usually moves on, as a consumer would. Otherwise the broker must repeat the result. */
  #consume(results: readonly Result[]): void {
    for (const { topic, partitionIndex, errorCode, records } of results) {
      const position = this.#positions.find(
        (other) => other.topic === topic && other.partition === partitionIndex,
      );
      if (position === undefined || this.#random.below(5) === 0) continue;
      for (const { lastOffset } of batchHeaders(records)) position.fetchOffset = lastOffset + 1;
      if (errorCode === kafkaErrors.NOT_LEADER_OR_FOLLOWER) position.isWanted = false;
      else if (errorCode !== 0) this.#rewind(position);
    }
  }

  #changeConsumer(): void {
    const position = choose(this.#random, this.#positions);
    const draw = this.#random.below(12);
    if (draw < 4) position.isWanted = true;
    if (draw === 4) position.isWanted = false;
    if (draw === 5) this.#rewind(position);
    if (draw === 6) this.#settings.isolationLevel ^= 1;
    if (draw === 7) this.#settings.rackId = this.#settings.rackId === '' ? 'rack-3' : '';
  }

  #rewind(position: Position): void {
    position.topic = this.#version < 13 ? position.name : (this.#topicIds.get(position.name) ?? '');
    position.fetchOffset = this.#replica(position)?.reader.logStartOffset ?? 0;
  }

  async #changeCluster(): Promise<unknown> {
    const { client } = this.#scene;
    const position = choose(this.#random, this.#positions);
    const target = { topic: position.name, partition: position.partition };
    const draw = this.#random.below(16);
    if (draw < 6) return client.producer().send({ ...target, value: 'x' });
    if (draw < 9) return this.#endTransaction?.() ?? this.#beginTransaction(target);
    if (draw < 11) {
      const before = BigInt(this.#replica(position)?.reader.lastStableOffset ?? 0);
      return client.admin.deleteRecords({ ...target, before });
    }
    if (draw < 13) return client.admin.electLeader(target, { leader: draw - 9 });
    if (draw < 15) return client.admin.reassignPartition(target, [2, draw === 13 ? 1 : 3]);
    await this.#endTransaction?.();
    await client.admin.deleteTopic(position.name);
    return this.#create(position.name);
  }

  #beginTransaction(target: { topic: string; partition: number }): Promise<void> {
    return new Promise((onWritten, onFailed) => {
      const ended = this.#scene.client.producer().transaction(async (transaction) => {
        await transaction.send({ ...target, value: 'x' });
        await new Promise<void>((commit) => {
          this.#endTransaction = () => {
            this.#endTransaction = undefined;
            commit();
            return ended;
          };
          onWritten();
        });
      });
      ended.catch(onFailed);
    });
  }

  async #create(name: string): Promise<void> {
    const { admin } = this.#scene.client;
    const { topicId } = await admin.createTopic({ name, assignment: indexes.map(() => [2, 3]) });
    this.#topicIds.set(name, topicId);
  }

  #replica({ name, partition }: Position) {
    return this.#scene.cluster.replica(2, this.#topicIds.get(name) ?? '', partition);
  }

  #run<Value>(promise: Promise<Value>): Promise<Value> {
    return this.#scene.world.time.complete(promise, 60_000);
  }
}

function keyOf({ topic, partitionIndex }: Result): string {
  return `${topic}/${partitionIndex}`;
}

function stateOf({ errorCode, highWatermark, lastStableOffset, logStartOffset }: Result): string {
  return [kafkaErrorName(errorCode), logStartOffset, lastStableOffset, highWatermark].join();
}

/** The records or the redirect of each partition that has either. */
function recordsOf(results: readonly Result[]): Map<string, Buffer | number> {
  return new Map(
    results
      .filter(
        ({ records, preferredReadReplica }) => records.length > 0 || preferredReadReplica >= 0,
      )
      .map((result) => [
        keyOf(result),
        result.records.length > 0 ? result.records : result.preferredReadReplica,
      ]),
  );
}
