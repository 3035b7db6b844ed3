import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { metadataApi } from '../../../../proto/kafka/messages/records.ts';
import {
  type Decoded,
  type Encodable,
  type KafkaApi,
  zeroUuid,
} from '../../../../proto/kafka/schema.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { MemoryRpcHost } from '../../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { KafkaTestClient } from '../../../support/kafka-client.ts';
import type { SimCluster } from '../sim-cluster.ts';

export interface KafkaLeader {
  readonly leaderId: number;
  readonly leaderEpoch: number;
}

const requestTimeoutMs = 2_000;

/** A simulated Kafka client's connections, and its cached metadata for one topic. */
export class KafkaBrokers {
  readonly topic: string;
  readonly random: SeededRandom;
  readonly #cluster: SimCluster;
  readonly #host: MemoryRpcHost;
  readonly #connections = new Map<number, KafkaTestClient>();
  readonly #leaders = new Map<number, KafkaLeader>();
  #topicId = zeroUuid;

  constructor(cluster: SimCluster, name: string, topic: string) {
    this.topic = topic;
    this.random = cluster.world.random.fork(`${name} requests`);
    this.#cluster = cluster;
    this.#host = cluster.rpc.host(name, cluster.clientRuntime(name).clock);
  }

  get topicId(): string {
    return this.#topicId;
  }

  /** By partition. The leader ID is -1 during an election. */
  get leaders(): ReadonlyMap<number, KafkaLeader> {
    return this.#leaders;
  }

  anyBroker(): number {
    const { brokers } = this.#cluster;
    return brokers[this.random.below(brokers.length)]?.id ?? -1;
  }

  /** Like Java's client, ignores metadata that is older than what it has. */
  async refresh(): Promise<void> {
    const request = { topics: [{ name: this.topic }], allowAutoTopicCreation: false };
    const [response] = await this.send(this.anyBroker(), metadataApi, 10, [request]);
    const topic = response?.topics[0];
    if (topic?.errorCode !== kafkaErrors.NONE) return;
    this.#topicId = topic.topicId;
    for (const partition of topic.partitions)
      if (partition.leaderEpoch >= (this.#leaders.get(partition.partitionIndex)?.leaderEpoch ?? -1))
        this.#leaders.set(partition.partitionIndex, partition);
  }

  /**
   * Pipelines requests in a random version from `minVersion` on. Returns the responses that arrived
   * before the connection failed or timed out.
   */
  async send<Api extends KafkaApi>(
    nodeId: number,
    api: Api,
    minVersion: number,
    requests: readonly Encodable<Api['request']>[],
    maxVersion = api.versions[1],
  ): Promise<Decoded<Api['response']>[]> {
    const connection = await this.#connect(nodeId);
    if (connection === undefined) return [];
    const version = minVersion + this.random.below(maxVersion - minVersion + 1);
    const timer = this.#cluster.world.time.clock.after(requestTimeoutMs, () => connection.close());
    const responses = await Promise.all(
      requests.map((request) => connection.send(api, version, request).catch(ignoreLostConnection)),
    );
    timer.cancel();
    return responses.filter((response) => response !== undefined);
  }

  async #connect(nodeId: number): Promise<KafkaTestClient | undefined> {
    const known = this.#connections.get(nodeId);
    if (nodeId < 0 || known?.isClosed === false) return known;
    const opened = await KafkaTestClient.dial(this.#host, `host-${nodeId}:9092`).catch(
      ignoreLostConnection,
    );
    if (opened !== undefined) this.#connections.set(nodeId, opened);
    return opened;
  }
}

function ignoreLostConnection(error: unknown): undefined {
  if (HighwaterError.from(error).code !== 'CONNECTION_LOST') throw error;
}

export function kafkaErrorName(code: number): string {
  return Object.entries(kafkaErrors).find(([, known]) => known === code)?.[0] ?? String(code);
}
