import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { findCoordinatorApi } from '../../../../proto/kafka/messages/groups.ts';
import type { Decoded, Encodable, KafkaApi } from '../../../../proto/kafka/schema.ts';
import type { MemoryRpcHost } from '../../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { KafkaTestClient } from '../../../support/kafka-client.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';

const requestTimeoutMs = 3_000;

/** One simulated host's Kafka connection to the coordinator of a group. */
export class KafkaCoordinatorLink {
  readonly #cluster: SimCluster;
  readonly #group: string;
  readonly #host: MemoryRpcHost;
  readonly #random: SeededRandom;
  #client: KafkaTestClient | undefined;

  constructor(cluster: SimCluster, host: string, group: string) {
    this.#cluster = cluster;
    this.#group = group;
    this.#host = cluster.rpc.host(host, cluster.clientRuntime(host).clock);
    this.#random = cluster.world.random.fork(`brokers of ${host}`);
  }

  /** Sends a request once, in its latest version. Resolves to undefined if the outcome is unknown. */
  async send<Api extends KafkaApi>(
    api: Api,
    request: Encodable<Api['request']>,
  ): Promise<Decoded<Api['response']> | undefined> {
    this.#client ??= await this.#connect();
    const response = await this.#within(this.#client?.send(api, api.versions[1], request));
    if (response === undefined) this.close();
    return response;
  }

  /** Closes the connection. The next request looks the coordinator up again. */
  close(): void {
    this.#client?.close();
    this.#client = undefined;
  }

  async #connect(): Promise<KafkaTestClient | undefined> {
    const dial = (address: string) => this.#within(KafkaTestClient.dial(this.#host, address));
    const bootstrap = await dial(choose(this.#random, this.#cluster.addresses));
    const found = await this.#within(bootstrap?.send(findCoordinatorApi, 3, { key: this.#group }));
    bootstrap?.close();
    return found?.errorCode === kafkaErrors.NONE ? dial(`${found.host}:${found.port}`) : undefined;
  }

  #within<Value>(pending: Promise<Value> | undefined): Promise<Value | undefined> {
    return new Promise((resolve) => {
      const timer = this.#cluster.world.time.clock.after(requestTimeoutMs, () =>
        resolve(undefined),
      );
      void Promise.resolve(pending)
        .then(resolve, () => resolve(undefined))
        .finally(() => timer.cancel());
    });
  }
}
