/**
 * Repeatedly deletes and recreates a topic while the same client writes to it. Records sent to one
 * incarnation must not appear in a later one (rule fencing-epochs), and the last incarnation must keep its
 * acknowledged records. Records sent in between may land in either, or in neither.
 */
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { ClientCheckers } from '../../checkers/watch-cluster.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ChurnPlan } from '../swarm.ts';
import { Ledger } from './ledger.ts';
import { SimWriter } from './writer.ts';

const callOptions = { timeoutMs: 5_000 };
const writerNumber = 90;
/** Returned instead of a topic ID when the topic does not exist. */
const gone = 'gone';

export class SimChurn {
  readonly ledger: Ledger;
  readonly #cluster: SimCluster;
  readonly #plan: ChurnPlan;
  readonly #random: SeededRandom;
  readonly #writer: SimWriter;
  /** The ID of each incarnation, by its name in the ledger. */
  readonly #topicIds = new Map<string, string>();
  /** The current incarnation, or undefined during deletion and creation. */
  #current: string | undefined;
  #isSettling = false;
  #isStopped = false;

  constructor(cluster: SimCluster, plan: ChurnPlan, checkers: ClientCheckers) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = cluster.world.random.fork('churn');
    this.ledger = new Ledger((partitionKey, offset, acks) => {
      const [name = '', partition = ''] = partitionKey.split('/');
      const topicId = this.#topicIds.get(name);
      // A deleted topic's high watermark may advance unobserved, in the event that removes its
      // replicas.
      if (topicId === undefined || name !== this.#current) return;
      const where = `${topicId}/${partition}`;
      checkers.guaranteed.acknowledged(where, offset);
      const problem = checkers.acknowledgements.acknowledged(where, offset, acks);
      if (problem !== undefined) cluster.world.fail('acknowledgements', problem);
    });
    const { name, partitions } = plan.topic;
    this.#writer = new SimWriter(cluster, {
      number: writerNumber,
      plan: plan.writer,
      ledger: this.ledger,
      targets: [{ topic: name, partitions }],
      nameOf: () => this.#current ?? `${name}#?`,
    });
  }

  /** Returns the topic's name in the ledger, or undefined if it is not the current incarnation. */
  nameOf(topicId: string): string | undefined {
    const name = this.#current;
    return name !== undefined && this.#topicIds.get(name) === topicId ? name : undefined;
  }

  /** Whether churn has ended, the topic exists and all sends have completed. */
  get isSettled(): boolean {
    return this.#isSettling && this.#current !== undefined && this.#writer.inFlight === 0;
  }

  async run(): Promise<void> {
    await Promise.all([this.#writer.run(), this.#churn()]);
  }

  /** Stops writing and deleting, leaving the topic in existence. */
  settle(): void {
    this.#isSettling = true;
    this.#writer.stop();
  }

  stop(): void {
    this.#isStopped = true;
    this.settle();
  }

  async #churn(): Promise<void> {
    const { world } = this.#cluster;
    const { lifeMs, goneMs } = this.#plan;
    for (let count = 1; !this.#isStopped; count++) {
      const topicId = await this.#create();
      if (topicId === undefined) return;
      const name = `${this.#plan.topic.name}#${count}`;
      this.#topicIds.set(name, topicId);
      this.#current = name;
      world.note(`${name} is ${topicId}`);
      if (count > 1) world.reach('topic recreated');
      await world.sleep(1 + this.#random.below(2 * lifeMs));
      if (this.#isSettling) return;
      this.#current = undefined;
      await this.#remove();
      await world.sleep(1 + this.#random.below(2 * goneMs));
    }
  }

  /**
   * Retries until the producer writes to the new topic. A failed attempt may still have created it.
   */
  async #create(): Promise<string | undefined> {
    const { topic } = this.#plan;
    while (!this.#isStopped) {
      await this.#attempt('make', () => this.#admin?.createTopic(topic, callOptions));
      const found = await this.#find();
      const exists = found !== undefined && found !== gone;
      // Until the producer has seen this incarnation, its buffered records could go to the next
      // one.
      if (exists && (await this.#writer.topicWrittenTo(topic.name)) === found) return found;
      await this.#cluster.world.sleep(100);
    }
    return undefined;
  }

  async #remove(): Promise<void> {
    while (!this.#isStopped) {
      await this.#attempt('delete', () =>
        this.#admin?.deleteTopic(this.#plan.topic.name, callOptions),
      );
      if ((await this.#find()) === gone) return;
      await this.#cluster.world.sleep(100);
    }
  }

  /** The topic's id as the writer's client sees it, by a linearizable read. */
  async #find(): Promise<string | undefined> {
    try {
      const topics = await this.#admin?.listTopics(callOptions);
      return topics === undefined
        ? undefined
        : (topics.find(({ name }) => name === this.#plan.topic.name)?.topicId ?? gone);
    } catch {
      return undefined;
    }
  }

  get #admin() {
    return this.#writer.client?.admin;
  }

  async #attempt(action: string, act: () => Promise<unknown> | undefined): Promise<void> {
    const { world } = this.#cluster;
    try {
      await act();
      world.reach(`churn: ${action}`);
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`churn: ${action} rejected, ${code} ${message}`);
      world.reach(`churn: ${action} ${code}`);
    }
  }
}
