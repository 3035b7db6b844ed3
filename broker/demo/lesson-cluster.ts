/**
 * A process cluster with conveniences for lessons: a default topic, leader lookup, and clients that
 * can reach all nodes or only some.
 */

import { openClient } from '../../client/client.ts';
import { type Client, connect, type Producer, type ProducerOptions } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import type { TopicConfig } from '../../proto/model/topic-config.ts';
import { GrpcConnector } from '../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { partitionInfo, until, waitForLeader } from '../testing/cluster-view.ts';
import type { ProcessCluster } from '../testing/process-cluster.ts';
import type { ProcessNode } from '../testing/process-node.ts';

/** Three distinct nodes, so that a fault on one of them affects only one role. */
export interface Roles {
  readonly leader: ProcessNode;
  /** The active controller, which is also a follower. */
  readonly controller: ProcessNode;
  /** The other follower. */
  readonly follower: ProcessNode;
}

/** Nothing listens here, so connections fail immediately. */
const unreachableAddress = '127.0.0.1:1';
const requestTimeoutMs = 1_000;

export class LessonCluster {
  readonly processes: ProcessCluster;
  readonly client: Client;
  readonly target: TopicPartition = { topic: 'orders', partition: 0 };
  readonly #clients: Client[] = [];
  readonly #producers: Producer[] = [];

  private constructor(processes: ProcessCluster, client: Client) {
    this.processes = processes;
    this.client = client;
  }

  static async open(processes: ProcessCluster): Promise<LessonCluster> {
    return new LessonCluster(
      processes,
      await connect({ brokers: processes.brokers, logger: false }),
    );
  }

  node(id: number): ProcessNode {
    return this.processes.node(id);
  }

  get brokers(): readonly ProcessNode[] {
    const { nodes, brokers } = this.processes;
    return nodes.slice(0, brokers.length);
  }

  /** The IDs of all other brokers. */
  othersThan(id: number): number[] {
    return this.brokers.map((node) => node.id).filter((other) => other !== id);
  }

  /** Creates the lesson's topic, by default with one partition and three replicas. */
  async createTopic(
    config: TopicConfig = {},
    shape: { readonly partitions?: number; readonly replicationFactor?: number } = {},
  ): Promise<void> {
    const { partitions = 1, replicationFactor = 3 } = shape;
    await this.client.admin.createTopic({
      name: this.target.topic,
      partitions,
      replicationFactor,
      config,
    });
  }

  /** Waits for a leader and an ISR of this size. */
  async leader(isrSize = 3): Promise<ProcessNode> {
    return this.node(await waitForLeader(this.client, this.target, isrSize));
  }

  /** Transfers partition leadership away from the active controller if necessary. */
  async roles(): Promise<Roles> {
    const controller = await this.activeController();
    await waitForLeader(this.client, this.target, 3);
    let { leader } = await partitionInfo(this.client, this.target);
    if (leader === controller) {
      const [next] = this.othersThan(controller);
      await this.client.admin.electLeader(this.target, next === undefined ? {} : { leader: next });
      ({ leader } = await until(
        () => partitionInfo(this.client, this.target),
        (info) => info.leader === next,
        `node ${next ?? 0} leads`,
      ));
    }
    const [follower = 0] = this.othersThan(leader ?? 0).filter((id) => id !== controller);
    return {
      leader: this.node(leader ?? 0),
      controller: this.node(controller),
      follower: this.node(follower),
    };
  }

  async activeController(): Promise<number> {
    const { controller } = await until(
      () => this.client.admin.describeCluster({ timeoutMs: requestTimeoutMs }),
      (cluster) => cluster.controller !== undefined,
      'an active controller',
    );
    return controller ?? 0;
  }

  /** Opens a client that can reach only these nodes, as on one side of a network partition. */
  clientLimitedTo(...nodes: readonly ProcessNode[]): Promise<Client> {
    const brokers = nodes.map(({ grpc }) => grpc);
    return this.clientThrough(
      (address) => (brokers.includes(address) ? address : unreachableAddress),
      brokers,
    );
  }

  /** Opens a client whose connections are redirected by `route`. */
  async clientThrough(
    route: (address: string, purpose: string) => string,
    brokers: readonly string[] = this.processes.brokers,
  ): Promise<Client> {
    const real = new GrpcConnector({ clock: nodeClock });
    const connector = {
      connect: (address: string, purpose: string) => real.connect(route(address, purpose), purpose),
    };
    const client = await openClient(
      { clock: nodeClock, random: nodeRandom, connector },
      { brokers, connectTimeoutMs: 5_000 },
    );
    this.#clients.push(client);
    return client;
  }

  /** A producer that stays open until the lesson ends. */
  producer(options: ProducerOptions = {}, client = this.client): Producer {
    const producer = client.producer(options);
    this.#producers.push(producer);
    return producer;
  }

  /** Closes producers and clients without waiting for pending sends: the nodes are stopping too. */
  async close(): Promise<void> {
    await Promise.all([
      ...this.#producers.map((producer) => producer.close({ timeoutMs: 0 })),
      ...[this.client, ...this.#clients].map((client) => client.close()),
    ]);
  }
}
