/** The connections of one simulated Kafka client, one per broker. */

import { apiVersionsApi } from '../../../../proto/kafka/messages/connection.ts';
import { topicNamed } from '../../../../proto/metadata/image.ts';
import { partitionNumber, type TopicPartition } from '../../../../proto/model/ids.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';
import type { SimCluster } from '../sim-cluster.ts';

const requestTimeoutMs = 700;

export class KafkaConnections {
  readonly #cluster: SimCluster;
  readonly #open = new Map<number, KafkaTestClient>();

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  leaderOf({ topic, partition }: TopicPartition): number | undefined {
    return topicNamed(this.#cluster.image, topic)?.partitions.get(partitionNumber(partition))
      ?.leader;
  }

  /**
   * Makes one attempt, and returns undefined if no response comes in time. The connection is then
   * abandoned but not closed, so the request may still take effect later.
   */
  async call<Response>(
    node: number | undefined,
    send: (connection: KafkaTestClient) => Promise<Response>,
  ): Promise<Response | undefined> {
    if (node === undefined) return undefined;
    const connection = this.#take(node) ?? (await this.#inTime(this.#connect(node)));
    const response = connection && (await this.#inTime(send(connection)));
    if (connection !== undefined && response !== undefined) this.#open.set(node, connection);
    return response;
  }

  /** Abandons a connection, and has a request arrive on it once `delay` resolves. */
  sendLate(
    node: number | undefined,
    delay: Promise<void>,
    send: (connection: KafkaTestClient) => Promise<unknown>,
  ): void {
    const connection = node === undefined ? undefined : this.#take(node);
    if (connection === undefined) return;
    void delay.then(() => this.#inTime(send(connection))).then(() => connection.close());
  }

  #take(node: number): KafkaTestClient | undefined {
    const connection = this.#open.get(node);
    this.#open.delete(node);
    return connection;
  }

  /** Like every real client, waits for ApiVersions before it sends anything else. */
  async #connect(node: number): Promise<KafkaTestClient> {
    const connection = await this.#cluster.connectKafka(node);
    await connection.send(apiVersionsApi, 0, {});
    return connection;
  }

  #inTime<Value>(pending: Promise<Value>): Promise<Value | undefined> {
    const timeout = this.#cluster.world.sleep(requestTimeoutMs).then(() => undefined);
    return Promise.race([pending.catch(() => undefined), timeout]);
  }
}
