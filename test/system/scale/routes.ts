/** Sends Kafka requests to the leaders of one topic, over many connections. */
import { setTimeout } from 'node:timers/promises';
import type { Client } from '../../../client/index.ts';
import { kafkaErrorName } from '../../sim/cluster/clients/kafka-brokers.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import type { ProcessCluster } from '../../support/process-cluster.ts';
import { patienceMs } from './scale-case.ts';

/** The errors that only mean that a leader is changing or loading. Any other is a refusal. */
const moving = /NOT_LEADER|LEADER_NOT_AVAILABLE|NOT_COORDINATOR|COORDINATOR_(LOAD|NOT_AVAILABLE)/;

export class Routes {
  readonly #cluster: ProcessCluster;
  readonly #client: Client;
  readonly #topic: string;
  readonly #connections = new Map<string, Promise<KafkaTestClient>>();
  #leaders: (number | undefined)[] = [];

  constructor(cluster: ProcessCluster, client: Client, topic: string) {
    this.#cluster = cluster;
    this.#client = client;
    this.#topic = topic;
  }

  /** Drops the connections, and waits until a running node leads each partition. */
  async refresh(): Promise<void> {
    await this.close();
    for (const endMs = performance.now() + patienceMs; performance.now() < endMs;) {
      const { partitions } = await this.#client.admin.describeTopic(this.#topic);
      this.#leaders = partitions.map(({ leader }) => leader);
      if (this.#leaders.every((id) => id !== undefined && this.#cluster.node(id).isRunning)) return;
      await setTimeout(50);
    }
    throw new Error(`a partition of ${this.#topic} has no leader`);
  }

  leaderOf(partition: number): number {
    return this.#leaders[partition] ?? 0;
  }

  /** Each `slot` has its own connection to a node. */
  connection(node: number, slot = 0): Promise<KafkaTestClient> {
    const key = `${node}/${slot}`;
    return this.#connections.getOrInsertComputed(key, () =>
      KafkaTestClient.connect(this.#cluster.node(node).grpc),
    );
  }

  /** Repeats a request while the partition's leader is changing. Resolves to its last response. */
  async ask<Response extends { readonly errorCode: number }>(
    partition: number,
    send: (kafka: KafkaTestClient) => Promise<Response>,
  ): Promise<Response> {
    for (const endMs = performance.now() + patienceMs; ; await this.refresh()) {
      const response = await send(await this.connection(this.leaderOf(partition)));
      const isMoving = moving.test(kafkaErrorName(response.errorCode));
      if (!isMoving || performance.now() > endMs) return response;
      await setTimeout(50);
    }
  }

  async close(): Promise<void> {
    const connections = [...this.#connections.values()];
    this.#connections.clear();
    for (const connection of connections) (await connection)[Symbol.dispose]();
  }
}

export function expectCode(subject: string, errorCode: number, expected = 'NONE'): void {
  const actual = errorCode === 0 ? 'NONE' : kafkaErrorName(errorCode);
  if (actual !== expected) throw new Error(`${subject} got ${actual}; expected ${expected}`);
}
