/** Reads partitions over Kafka's protocol. The questions of all partitions share one request per broker. */

import { fetchApi, listOffsetsApi } from '../../proto/kafka/messages/records.ts';
import { zeroUuid } from '../../proto/kafka/schema.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { abortError, listenForAbort, throwIfAborted } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import { checkKafkaResult, toKafkaError } from '../lib/kafka-client/errors.ts';
import type { KafkaClient } from '../lib/kafka-client/kafka-client.ts';
import { type Fetched, hasWholeBatch } from './core/committed-batches.ts';
import { type Bounds, partitionName } from './core/progress.ts';

export interface Partition {
  readonly topic: string;
  readonly partition: number;
}

/** A partition under one leader. Requests fail once it has another, whose log may differ. */
export interface Place extends Partition {
  readonly topicId: string;
  readonly leader: number;
  readonly leaderEpoch: number;
}

export interface FetchResult extends Fetched {
  readonly logStartOffset: number;
  readonly highWatermark: number;
}

interface Read extends Place {
  readonly offset: number;
  readonly maxBytes: number;
  /** Makes the read wait for records, or for bounds other than these. */
  readonly known?: Pick<Bounds, 'start' | 'end'> | undefined;
}

/** Limits what is read. */
export interface Throttle {
  /** Resolves to the size of the next response, once it may be requested. */
  admit(): Promise<number>;
  onFetched(bytes: number): void;
}

export const maxFetchBytes = 8 * 1024 * 1024;
const unthrottled: Throttle = { admit: () => Promise.resolve(maxFetchBytes), onFetched() {} };
const maxPartitionsPerRequest = 10_000;
/** Light traffic is collected for a while, because every request lists all waiting partitions. */
const collect = { minBytes: 64 * 1024, maxWaitMs: 100 };
/** After a large response, its partitions are about to ask for more, and must not wait for the idle ones. */
const busy = { forMs: 200, maxWaitMs: 5 };
const firstFetchVersionById = 13;

export class KafkaLogs {
  readonly #client: KafkaClient;
  readonly #throttle: Throttle;
  readonly #places: Batcher<Partition, Place>;
  readonly #bounds: Batcher<Place, Bounds>;
  readonly #reads: Batcher<Read, FetchResult>;
  readonly #busyUntilMs = new Map<number, number>();

  constructor(client: KafkaClient, throttle = unthrottled) {
    const { clock } = client;
    this.#client = client;
    this.#throttle = throttle;
    this.#places = new Batcher(clock, (_, take) => this.#describe(take()));
    this.#bounds = new Batcher(clock, (node, take) => this.#listBounds(node, take()));
    this.#reads = new Batcher(clock, async (node, take) => {
      const maxBytes = await throttle.admit();
      return this.#fetch(node, take(), maxBytes);
    });
  }

  locate(partition: Partition, signal: AbortSignal): Promise<Place> {
    return this.#places.ask(-1, partition, signal);
  }

  bounds(place: Place, signal: AbortSignal): Promise<Bounds> {
    return this.#bounds.ask(place.leader, place, signal);
  }

  /** The bounds under whichever leader the partition has. */
  async boundsOf(partition: Partition, signal: AbortSignal): Promise<Bounds> {
    return this.bounds(await this.locate(partition, signal), signal);
  }

  /** Reads committed records. */
  read(read: Read, signal: AbortSignal): Promise<FetchResult> {
    return this.#reads.ask(read.leader, read, signal);
  }

  async #describe(partitions: readonly Partition[]): Promise<Answers<Place>> {
    const { topics } = await this.#client.metadata([
      ...new Set(partitions.map(({ topic }) => topic)),
    ]);
    const byName = new Map(topics.map((topic) => [topic.name, topic]));
    const places = new Map(
      topics.flatMap(({ name, topicId, partitions: described }) =>
        described.map(({ partitionIndex: partition, leaderId: leader, leaderEpoch }) => {
          const place = { topic: name ?? '', topicId, partition, leader, leaderEpoch };
          return [partitionName(place), place];
        }),
      ),
    );
    return partitions.map((wanted) => {
      const place = places.get(partitionName(wanted));
      if (place !== undefined && place.leader >= 0) return place;
      return (
        toKafkaError(
          `describing "${wanted.topic}"`,
          byName.get(wanted.topic) ?? { errorCode: 0 },
        ) ?? new HighwaterError('LEADER_NOT_AVAILABLE', `${partitionName(wanted)} has no leader`)
      );
    });
  }

  async #listBounds(node: number, places: readonly Place[]): Promise<Answers<Bounds>> {
    const list = async (timestamp: number, isolationLevel: number) => {
      const topics = Array.from(
        Map.groupBy(places, ({ topic }) => topic),
        ([name, own]) => ({
          name,
          partitions: own.map(({ partition, leaderEpoch }) => ({
            partitionIndex: partition,
            currentLeaderEpoch: leaderEpoch,
            timestamp,
          })),
        }),
      );
      const request = { replicaId: -1, isolationLevel, topics, timeoutMs: 30_000 };
      const response = await this.#client.send(node, listOffsetsApi, request);
      return new Map(
        response.topics.flatMap(({ name, partitions }) =>
          partitions.map((result) => [`${name}/${result.partitionIndex}`, result]),
        ),
      );
    };
    // They are answered in this order, so none exceeds the next.
    const lists = await Promise.all([list(-2, 0), list(-1, 1), list(-1, 0)]);
    return places.map((place) => {
      const name = partitionName(place);
      const results = lists.map((offsets) => offsets.get(name) ?? { errorCode: -1, offset: 0 });
      const [start = 0, stableEnd = 0, end = 0] = results.map(({ offset }) => offset);
      const failed = results.find(({ errorCode }) => errorCode !== 0);
      return (
        (failed && toKafkaError(`listing the offsets of ${name}`, failed)) ?? {
          start,
          stableEnd,
          end,
        }
      );
    });
  }

  async #fetch(
    node: number,
    reads: readonly Read[],
    maxBytes: number,
  ): Promise<Answers<FetchResult>> {
    if (reads.length === 0) return [];
    const { clock } = this.#client;
    const isBusy = clock.now() < (this.#busyUntilMs.get(node) ?? 0);
    const waitMs = isBusy ? busy.maxWaitMs : collect.maxWaitMs;
    const maxWaitMs = reads.every(({ known }) => known !== undefined) ? waitMs : 0;
    const request = {
      ...collect,
      maxWaitMs,
      maxBytes,
      isolationLevel: 1,
      topics: toFetchTopics(reads),
    };
    // By ID, a topic that has been recreated under the same name is not mistaken for the old one.
    const version = reads.some(({ topicId }) => topicId === zeroUuid)
      ? undefined
      : firstFetchVersionById;
    const response = await this.#client.send(node, fetchApi, request, version);
    checkKafkaResult(`reading from broker ${node}`, response);
    const results = new Map(
      response.responses.flatMap(({ topic, topicId, partitions }) =>
        partitions.map((result) => [`${topic || topicId}/${result.partitionIndex}`, result]),
      ),
    );
    const bytes = results.values().reduce((sum, { records }) => sum + records.length, 0);
    this.#throttle.onFetched(bytes);
    if (bytes >= collect.minBytes) this.#busyUntilMs.set(node, clock.now() + busy.forMs);
    return reads.map((read) => {
      const result =
        results.get(partitionName(read)) ?? results.get(`${read.topicId}/${read.partition}`);
      if (result === undefined) return undefined;
      const { known } = read;
      // A partition may have had no room in a response that has other records.
      const isNews =
        known === undefined
          ? bytes === 0
          : result.logStartOffset > known.start || result.highWatermark > known.end;
      const error = toKafkaError(`reading ${partitionName(read)}`, result);
      return error ?? (isNews || hasWholeBatch(result.records) ? result : undefined);
    });
  }
}

/** Keeps the order of the reads, because brokers fill a response from its start. */
function toFetchTopics(reads: readonly Read[]) {
  const topics: { topic: string; topicId: string; partitions: object[] }[] = [];
  for (const { topic, topicId, partition, leaderEpoch, offset, maxBytes } of reads) {
    if (topics.at(-1)?.topic !== topic) topics.push({ topic, topicId, partitions: [] });
    topics.at(-1)?.partitions.push({
      partition,
      currentLeaderEpoch: leaderEpoch,
      fetchOffset: offset,
      partitionMaxBytes: maxBytes,
    });
  }
  return topics;
}

/** One for each query, in order. Undefined asks again. */
type Answers<Result> = readonly (Result | HighwaterError | undefined)[];

/** `take` returns the queries to send, and is called at most once. */
type Send<Query, Result> = (node: number, take: () => Query[]) => Promise<Answers<Result>>;

interface Waiter<Query, Result> {
  readonly query: Query;
  settle(outcome: Result | HighwaterError): void;
}

/** Sends the waiting queries of each broker together, oldest first, with one request in flight. */
class Batcher<Query extends Partition, Result> {
  readonly #clock: Clock;
  readonly #send: Send<Query, Result>;
  readonly #queues = new Map<number, Set<Waiter<Query, Result>>>();

  constructor(clock: Clock, send: Send<Query, Result>) {
    this.#clock = clock;
    this.#send = send;
  }

  ask(node: number, query: Query, signal: AbortSignal): Promise<Result> {
    return new Promise((resolve, reject) => {
      throwIfAborted(signal);
      const queue = this.#queues.get(node) ?? new Set();
      const onAbort = (): void => waiter.settle(abortError(signal));
      const waiter: Waiter<Query, Result> = {
        query,
        settle(outcome) {
          queue.delete(waiter);
          signal.removeEventListener('abort', onAbort);
          if (outcome instanceof HighwaterError) reject(outcome);
          else resolve(outcome);
        },
      };
      listenForAbort(signal, onAbort);
      queue.add(waiter);
      if (this.#queues.has(node)) return;
      this.#queues.set(node, queue);
      void this.#drain(node, queue);
    });
  }

  async #drain(node: number, queue: Set<Waiter<Query, Result>>): Promise<void> {
    while (queue.size > 0) {
      await endOfTick(this.#clock);
      // A request may name a partition only once.
      const taken = new Map<string, Waiter<Query, Result>>();
      const take = (): Query[] => {
        for (const waiter of queue)
          if (taken.size < maxPartitionsPerRequest && !taken.has(partitionName(waiter.query)))
            taken.set(partitionName(waiter.query), waiter);
        return Array.from(taken.values(), ({ query }) => query);
      };
      const answers = await this.#send(node, take).catch((caught: unknown) =>
        Array.from(taken, () => HighwaterError.from(caught)),
      );
      const isOverfull = taken.size === maxPartitionsPerRequest;
      for (const [index, waiter] of [...taken.values()].entries()) {
        const answer = answers[index];
        if (answer !== undefined) waiter.settle(answer);
        else if (isOverfull && queue.delete(waiter)) queue.add(waiter);
      }
    }
    this.#queues.delete(node);
  }
}
