/**
 * What a family of sequences is written against. Each seed runs twice at once, against Kafka and
 * against Highwater, and the two runs meet at every step to compare what they saw.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import { createTopicsApi, deleteTopicsApi } from '../../../proto/kafka/messages/admin.ts';
import { listOffsetsApi } from '../../../proto/kafka/messages/records.ts';
import type { Decoded, Encodable, KafkaApi } from '../../../proto/kafka/schema.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { versionsOf } from '../../support/kafka-apis.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';

export interface Family {
  readonly name: string;
  /** Outcomes that a run must reach on both brokers, as a step's name and a value of its view. */
  readonly goals: readonly string[];
  run(sequence: Sequence): Promise<void>;
}

/** What one broker did at one step. */
export interface Observation {
  /** The API's name, or the name given to `compare`. */
  readonly step: string;
  readonly version: number;
  readonly request: unknown;
  readonly response: unknown;
  /** Facts about the situation, by which an accepted difference can be matched narrowly. */
  readonly tags: readonly string[];
  /** The values to compare, by path. */
  readonly view: ReadonlyMap<string, unknown>;
}

export interface Topic {
  readonly name: string;
  readonly topicId: string;
}

/** False is left out, so that a tag can be written as `condition && 'tag'`. */
type Tags = readonly (string | false)[];

const patienceMs = 30_000;
const errorNames = new Map<unknown, string>(
  Object.entries(kafkaErrors).map(([name, code]) => [code, name]),
);
/** On a healthy single node, these errors only mean "not yet". */
const transientErrors = new Set<unknown>([
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
  'CONCURRENT_TRANSACTIONS',
]);

export class Sequence implements AsyncDisposable {
  readonly random: SeededRandom;
  readonly #address: string;
  readonly #prefix: string;
  readonly #report: (observation: Observation) => Promise<void>;
  readonly #connections: KafkaTestClient[] = [];
  readonly #topics: string[] = [];
  #main: KafkaTestClient | undefined;

  constructor(
    address: string,
    { seed, prefix }: { seed: string; prefix: string },
    report: (observation: Observation) => Promise<void>,
  ) {
    this.random = new SeededRandom(seed);
    this.#address = address;
    this.#prefix = prefix;
    this.#report = report;
  }

  /** A name that is the same on both brokers, and that no other sequence or run uses. */
  name(label: string): string {
    return `${this.#prefix}-${label}`;
  }

  pick<const Item>(items: readonly Item[]): Item {
    const item = items[this.random.below(items.length)];
    invariant(item !== undefined, 'there is something to pick');
    return item;
  }

  oneIn(count: number): boolean {
    return this.random.below(count) === 0;
  }

  /** Returns `usual` five times in six, and otherwise one of `others`. */
  mostly<Item>(usual: Item, ...others: Item[]): Item {
    return this.oneIn(6) ? this.pick(others) : usual;
  }

  /** Picks a version of an API. */
  version(api: KafkaApi, min = 0, max = api.versions[1]): number {
    return this.pick(versionsOf(api).filter((version) => min <= version && version <= max));
  }

  /** Opens another connection, for a request that blocks. It closes with the sequence. */
  async connect(): Promise<KafkaTestClient> {
    const connection = await KafkaTestClient.connect(this.#address);
    this.#connections.push(connection);
    return connection;
  }

  /** Sends a request without comparing its response, and repeats it after a transient error. */
  send<Api extends KafkaApi>(
    api: Api,
    version: number,
    request: Encodable<Api['request']>,
  ): Promise<Decoded<Api['response']>> {
    const attempt = async () => {
      if (this.#main?.isClosed !== false) this.#main = await this.connect();
      return this.#main.send(api, version, request);
    };
    return this.until(attempt, (response) =>
      errorsOf(response).every((name) => !transientErrors.has(name)),
    );
  }

  /**
   * Sends a request, and compares a view of the response: by default, its error codes. A view must
   * leave out whatever a broker is free to choose, such as IDs and the order of lists.
   */
  async step<Api extends KafkaApi>(
    api: Api,
    version: number,
    request: Encodable<Api['request']>,
    options: { view?: (response: Decoded<Api['response']>) => unknown; tags?: Tags } = {},
  ): Promise<Decoded<Api['response']>> {
    const { view = errorsOf, tags = [] } = options;
    const response = await this.send(api, version, request);
    await this.compare(api.name, view(response), { version, request, response, tags });
    return response;
  }

  /** Compares a value with the other broker's. Numbers under keys like `errorCode` become names. */
  compare(
    step: string,
    view: unknown,
    details: { version?: number; request?: unknown; response?: unknown; tags?: Tags } = {},
  ): Promise<void> {
    const { version = 0, request, response = view } = details;
    const tags = details.tags?.filter((tag) => tag !== false) ?? [];
    return this.#report({ step, version, request, response, tags, view: new Map(leavesOf(view)) });
  }

  /** Polls for a state that a broker reaches in the background. */
  async until<Value>(
    read: () => Promise<Value>,
    isDone: (value: Value) => boolean,
  ): Promise<Value> {
    const deadline = performance.now() + patienceMs;
    for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, 200)) {
      const value = await read();
      if (isDone(value)) return value;
      if (performance.now() > deadline)
        throw new Error(`after ${patienceMs} ms, the state is still ${show(value)}`);
      await sleep(pauseMs);
    }
  }

  /** Creates a topic, and waits until it serves requests. It is deleted with the sequence. */
  async createTopic(
    label: string,
    numPartitions = 1,
    config: Readonly<Record<string, string>> = {},
  ): Promise<Topic> {
    const name = this.name(label);
    const configs = Object.entries(config).map(([key, value]) => ({ name: key, value }));
    const { topics } = await this.send(createTopicsApi, 7, {
      topics: [{ name, numPartitions, replicationFactor: 1, configs }],
    });
    if (topics[0]?.errorCode !== 0) throw new Error(`cannot create ${show(topics)}`);
    this.#topics.push(name);
    const partitions = Array.from({ length: numPartitions }, (_, partitionIndex) => ({
      partitionIndex,
      timestamp: -1,
    }));
    await this.until(
      () => this.send(listOffsetsApi, 7, { replicaId: -1, topics: [{ name, partitions }] }),
      isSuccess,
    );
    return { name, topicId: topics[0].topicId };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      if (this.#topics.length > 0)
        await this.send(deleteTopicsApi, 5, { topicNames: this.#topics, timeoutMs: patienceMs });
    } finally {
      for (const connection of this.#connections) connection.close();
    }
  }
}

/** The names of all error codes in a response, in order. */
export function errorsOf(response: unknown): unknown[] {
  return leavesOf(response).flatMap(([path, value]) => (/errorCode$/i.test(path) ? [value] : []));
}

export function isSuccess(response: unknown): boolean {
  return errorsOf(response).every((name) => name === 'NONE');
}

/** Prints a value on one line. */
export function show(value: unknown): string {
  return inspect(value, { depth: 9, breakLength: Infinity, compact: true, maxStringLength: 200 });
}

function leavesOf(value: unknown, path = ''): [path: string, value: unknown][] {
  if (Buffer.isBuffer(value)) return [[path, value.toString('hex')]];
  if (typeof value !== 'object' || value === null)
    return [[path, /errorCode$/i.test(path) ? (errorNames.get(value) ?? value) : value]];
  return Object.entries(value).flatMap(([key, inner]) =>
    leavesOf(inner, path === '' ? key : `${path}.${key}`),
  );
}
