/**
 * Somebody who changes the shape of the cluster while it breaks: brokers are removed and join anew, what
 * is there is spread over them, topics get partitions and other settings. What is begun is ended: in the
 * end every broker has joined again.
 */
import { type Client, openClient } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { SeededRandom } from '../../support/runtime/seeded-random.ts';
import type { ReshapingPlan } from './extra-plans.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';

const limits = { timeoutMs: 5_000 };
/** More than the topic was made with. */
const partitionsMore = 3;
const goneCode = 'UNKNOWN_BROKER';

/** A topic whose partitions become more; who writes to it sees how many there are. */
export interface GrowingTopic {
  readonly topic: string;
  partitions: number;
  readonly partitionsMax: number;
}

/** Settings that may change at any time without taking a promise away. */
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
  /** The broker that is asked to go. */
  #leaving: SimNode | undefined;
  #client: Client | undefined;
  #isOver = false;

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
    while (!this.#isOver) {
      await world.sleep(1 + this.#random.below(2 * this.#plan.everyMs));
      if (!this.#isOver) await this.#act();
    }
    while (this.#leaving !== undefined) {
      await this.#keep(this.#leaving);
      await world.sleep(200);
    }
    await this.#client.close();
  }

  stop(): void {
    this.#isOver = true;
  }

  #act(): Promise<unknown> {
    const topic = this.#one(this.#topics);
    switch (this.#random.below(5)) {
      case 0:
        return this.#spread();
      case 1:
      case 2:
        return this.#leaving === undefined ? this.#remove() : this.#follow(this.#leaving);
      case 3:
        return this.#grow(topic);
      default: {
        const [name, values] = this.#one(Object.entries(harmless));
        const config = { [name]: this.#one(values) };
        return this.#ask('alter', (admin) => admin.alterTopic(topic.topic, config, limits));
      }
    }
  }

  async #spread(): Promise<void> {
    await this.#ask('spread', async (admin) => {
      const { moves } = await admin.planSpread(limits);
      for (const { topic, partition, to } of moves.slice(0, 3))
        await admin.reassign({ topic, partition }, to, limits);
    });
  }

  async #grow(topic: GrowingTopic): Promise<void> {
    if (topic.partitions === topic.partitionsMax) return;
    const total = topic.partitions + 1;
    await this.#ask('add partitions', (admin) => admin.addPartitions(topic.topic, total, limits));
    const [found] = [...this.#cluster.image.topics.values()].filter(
      ({ name }) => name === topic.topic,
    );
    topic.partitions = found?.partitions.size ?? topic.partitions;
  }

  async #remove(): Promise<void> {
    const node = this.#one(this.#cluster.brokers);
    this.#leaving = node;
    await this.#follow(node);
  }

  /** Asks until the broker is gone. */
  async #follow(node: SimNode): Promise<void> {
    const code = await this.#ask('remove', (admin) => admin.remove(node.id, limits));
    if (code === 'INVALID_REPLICATION_FACTOR') this.#leaving = undefined;
    if (code === goneCode) this.#rejoin(node);
  }

  /** Whoever has not gone yet stays. */
  async #keep(node: SimNode): Promise<void> {
    const code = await this.#ask('undo remove', (admin) =>
      admin.drain(node.id, { undo: true, ...limits }),
    );
    if (code === undefined) this.#leaving = undefined;
    if (code === goneCode) this.#rejoin(node);
  }

  /** Its process ends in order, and the next one joins as a new broker. */
  #rejoin(node: SimNode): void {
    if (node.state === 'paused') return;
    this.#cluster.world.reach('removed broker joins anew');
    this.#leaving = undefined;
    node.restart();
  }

  /** What it was refused with; undefined: it was done. */
  async #ask(
    what: string,
    act: (admin: Client['admin']) => Promise<unknown>,
  ): Promise<string | undefined> {
    const { world } = this.#cluster;
    if (this.#client === undefined) return undefined;
    world.note(`reshaper: ${what}`);
    try {
      await act(this.#client.admin);
      world.reach(`reshaper: ${what}`);
      return undefined;
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`reshaper: ${what} refused, ${code} ${message}`);
      world.reach(`reshaper: ${what} ${code}`);
      return code;
    }
  }

  #one<Value>(values: readonly Value[]): Value {
    const value = values[this.#random.below(values.length)];
    if (value === undefined) throw new Error('there is always something to choose');
    return value;
  }
}

export function growingTopics(
  topics: readonly { readonly name: string; readonly partitions: number }[],
): GrowingTopic[] {
  return topics.map(({ name, partitions }) => ({
    topic: name,
    partitions,
    partitionsMax: partitions + partitionsMore,
  }));
}
