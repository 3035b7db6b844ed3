/**
 * Changes the cluster's shape during the faults: removes and re-adds brokers, rebalances replicas,
 * adds partitions and changes topic settings. Every broker has rejoined by the end.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { ReshapingPlan } from '../swarm.ts';

const callOptions = { timeoutMs: 5_000 };
const maxAddedPartitions = 3;
const goneCode = 'UNKNOWN_BROKER';

/** Shared with the writers, so that they use new partitions. */
export interface GrowingTopic {
  readonly topic: string;
  partitions: number;
  readonly maxPartitions: number;
}

/** Settings that can change at any time without weakening a guarantee. */
const harmless: Readonly<Record<string, readonly string[]>> = {
  'segment.bytes': ['4096', '65536', '134217728'],
  'segment.ms': ['1000', '604800000'],
  'replica.lag.time.max.ms': ['300', '1000', '5000'],
  'semi.sync.timeout.ms': ['200', '10000'],
  'semi.sync.on.timeout': ['fail', 'degrade'],
  'max.message.bytes': ['2048', '1048576'],
};

export class SimReshaper {
  readonly #cluster: SimCluster;
  readonly #plan: ReshapingPlan;
  readonly #topics: readonly GrowingTopic[];
  readonly #random: SeededRandom;
  /** The broker being removed. */
  #leaving: SimNode | undefined;
  #client: Client | undefined;
  #isStopped = false;

  constructor(cluster: SimCluster, plan: ReshapingPlan, topics: readonly GrowingTopic[]) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#topics = topics;
    this.#random = cluster.world.random.fork('reshaper');
  }

  async run(): Promise<void> {
    const { world } = this.#cluster;
    this.#client = await openClient(this.#cluster.clientRuntime('reshaper'), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: 120_000,
    });
    while (!this.#isStopped) {
      await world.sleep(1 + this.#random.below(2 * this.#plan.everyMs));
      if (!this.#isStopped) await this.#act();
    }
    while (this.#leaving !== undefined) {
      await this.#cancelRemoval(this.#leaving);
      await world.sleep(200);
    }
    await this.#client.close();
  }

  stop(): void {
    this.#isStopped = true;
  }

  #act(): Promise<unknown> {
    const topic = choose(this.#random, this.#topics);
    switch (this.#random.below(5)) {
      case 0:
        return this.#spread();
      case 1:
      case 2:
        return this.#leaving === undefined ? this.#remove() : this.#continueRemoval(this.#leaving);
      case 3:
        return this.#grow(topic);
      default: {
        const [name, values] = choose(this.#random, Object.entries(harmless));
        const config = { [name]: choose(this.#random, values) };
        return this.#attempt('alter', (admin) =>
          admin.alterTopic(topic.topic, config, callOptions),
        );
      }
    }
  }

  async #spread(): Promise<void> {
    await this.#attempt('spread', async (admin) => {
      const { moves } = await admin.planSpread(callOptions);
      for (const { topic, partition, to } of moves.slice(0, 3))
        await admin.reassignPartition({ topic, partition }, to, callOptions);
    });
  }

  async #grow(topic: GrowingTopic): Promise<void> {
    if (topic.partitions === topic.maxPartitions) return;
    const total = topic.partitions + 1;
    await this.#attempt('add partitions', (admin) =>
      admin.addPartitions(topic.topic, total, callOptions),
    );
    const [found] = [...this.#cluster.image.topics.values()].filter(
      ({ name }) => name === topic.topic,
    );
    topic.partitions = found?.partitions.size ?? topic.partitions;
  }

  async #remove(): Promise<void> {
    const node = choose(this.#random, this.#cluster.brokers);
    this.#leaving = node;
    await this.#continueRemoval(node);
  }

  /** Repeats the removal request, and restarts the broker once it is gone. */
  async #continueRemoval(node: SimNode): Promise<void> {
    const code = await this.#attempt('remove', (admin) => admin.removeBroker(node.id, callOptions));
    if (code === 'INVALID_REPLICATION_FACTOR') this.#leaving = undefined;
    if (code === goneCode) this.#rejoin(node);
  }

  /** Cancels the removal, or restarts the broker if the removal has completed. */
  async #cancelRemoval(node: SimNode): Promise<void> {
    const code = await this.#attempt('undo remove', (admin) =>
      admin.drainBroker(node.id, { undo: true, ...callOptions }),
    );
    if (code === undefined) this.#leaving = undefined;
    if (code === goneCode) this.#rejoin(node);
  }

  /** Restarts the node cleanly, so that it registers as a new broker. */
  #rejoin(node: SimNode): void {
    if (node.state === 'paused') return;
    this.#cluster.world.reach('removed broker rejoined');
    this.#leaving = undefined;
    node.restart();
  }

  /** Runs an admin request. Returns its error code, or undefined on success. */
  async #attempt(
    action: string,
    act: (admin: Client['admin']) => Promise<unknown>,
  ): Promise<string | undefined> {
    const { world } = this.#cluster;
    if (this.#client === undefined) return undefined;
    world.note(`reshaper: ${action}`);
    try {
      await act(this.#client.admin);
      world.reach(`reshaper: ${action}`);
      return undefined;
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`reshaper: ${action} rejected, ${code} ${message}`);
      world.reach(`reshaper: ${action} ${code}`);
      return code;
    }
  }
}

export function growingTopics(
  topics: readonly { readonly name: string; readonly partitions: number }[],
): GrowingTopic[] {
  return topics.map(({ name, partitions }) => ({
    topic: name,
    partitions,
    maxPartitions: partitions + maxAddedPartitions,
  }));
}
