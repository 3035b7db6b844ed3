/**
 * A consumer group whose members join, consume, commit, and leave or crash at random.
 * `GroupProgressChecker` verifies their deliveries and commits.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import type { ConsumerEvent } from '../../../../client/consumer/consumer-options.ts';
import type { ReadRecord } from '../../../../client/records/read-record.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { GroupProgressChecker } from '../../checkers/group-progress.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { GroupPlan } from '../swarm.ts';

const connectMs = 120_000;

export interface SimGroupOptions {
  readonly name: string;
  readonly plan: GroupPlan;
  readonly topics: readonly string[];
  /** Returns a partition's peak high watermark. */
  readonly watermark: (topic: string, partition: number) => number;
}

export class SimGroup {
  readonly #cluster: SimCluster;
  readonly #options: SimGroupOptions;
  readonly #progress: GroupProgressChecker;
  /** The members that are connected, by the host they are on. */
  readonly #clients = new Map<string, Client>();
  #isSettling = false;
  #isStopped = false;

  constructor(cluster: SimCluster, options: SimGroupOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#progress = new GroupProgressChecker(options.name);
  }

  /** Whether the group has processed every committed record. */
  get isCaughtUp(): boolean {
    const { topics, watermark } = this.#options;
    return this.#cluster
      .partitions()
      .filter(({ topic }) => topics.includes(topic.name))
      .every(
        ({ topic, state }) =>
          this.#progress.handled(`${topic.name}/${state.partition}`) ===
          watermark(topic.name, state.partition),
      );
  }

  get name(): string {
    return this.#options.name;
  }

  async run(): Promise<void> {
    const { members } = this.#options.plan;
    await Promise.all(Array.from({ length: members }, (_, index) => this.#runMember(index + 1)));
  }

  /** Stops members from leaving or crashing. */
  settle(): void {
    this.#isSettling = true;
  }

  stop(): void {
    this.#isStopped = true;
    for (const client of this.#clients.values()) void client.close();
  }

  /** Checks that the coordinator still has every acknowledged commit. */
  async auditCommits(): Promise<void> {
    const { name } = this.#options;
    const runtime = this.#cluster.clientRuntime(`audit ${name}`);
    const client = await openClient(runtime, { brokers: this.#cluster.addresses });
    const { partitions } = await client.groups.describe(name);
    for (const { topic, partition, committedOffset: committed } of partitions)
      this.#progress.checkFinalOffset(`${topic}/${partition}`, Number(committed ?? 0n));
    await client.close();
  }

  /** Runs one member, replacing it whenever it ends. */
  async #runMember(number: number): Promise<void> {
    const { name, plan } = this.#options;
    const { world } = this.#cluster;
    for (let life = 1; !this.#isStopped; life++) {
      const host = `${name}-${number}.${life}`;
      const random = world.random.fork(`life of ${host}`);
      const runtime = this.#cluster.clientRuntime(host);
      const consuming = this.#consume(host, runtime, random);
      const shouldCrash = random.below(2) === 0;
      const ended = await this.#awaitLifetime(consuming, 1 + random.below(2 * plan.lifeMs));
      if (this.#isStopped) continue;
      const client = this.#clients.get(host);
      this.#clients.delete(host);
      if (ended) {
        // The consume loop has ended, so release its partitions.
        await client?.close();
        continue;
      }
      if (client === undefined || shouldCrash) this.#cluster.crashClient(host);
      else await client.close();
      world.reach(shouldCrash ? 'group member crashed' : 'group member left');
    }
  }

  /**
   * Waits out the member's lifetime, which is unlimited after `settle`. Returns whether it ended by
   * itself.
   */
  async #awaitLifetime(consuming: Promise<void>, ms: number): Promise<boolean> {
    let isEnded = false;
    const end = consuming.then(() => {
      isEnded = true;
    });
    await Promise.race([end, this.#cluster.world.sleep(ms)]);
    if (this.#isSettling) await end;
    return isEnded;
  }

  async #consume(
    host: string,
    runtime: ReturnType<SimCluster['clientRuntime']>,
    random: SeededRandom,
  ): Promise<void> {
    const { name, topics, plan } = this.#options;
    const { world, addresses } = this.#cluster;
    try {
      const client = await openClient(runtime, { brokers: addresses, connectTimeoutMs: connectMs });
      this.#clients.set(host, client);
      const consumer = client.consumer({
        group: name,
        topics,
        from: 'earliest',
        sessionTimeoutMs: plan.sessionMs,
        onEvent: (event) => this.#onEvent(host, event),
      });
      for await (const record of consumer) {
        this.#onRecord(host, record);
        // Across regions a commit takes 240 ms, so frequent ones would outlast the time to catch up.
        if (random.below(this.#isSettling ? 40 : 4) === 0) await this.#commit(consumer, record);
      }
    } catch (caught) {
      world.reach(`group member ${HighwaterError.from(caught).code}`);
      await world.sleep(200);
    }
  }

  async #commit(consumer: ReturnType<Client['consumer']>, record: ReadRecord): Promise<void> {
    const { world } = this.#cluster;
    try {
      await consumer.commit(record);
      this.#progress.committed(`${record.topic}/${record.partition}`, Number(record.offset) + 1);
      world.reach('group commit');
    } catch (caught) {
      world.reach(`group commit ${HighwaterError.from(caught).code}`);
    }
  }

  #onEvent(host: string, event: ConsumerEvent): void {
    this.#cluster.world.reach(`group ${event.kind}`);
    if (event.kind !== 'assigned') return;
    for (const { topic, partition } of event.partitions)
      this.#progress.assigned(host, `${topic}/${partition}`);
  }

  #onRecord(host: string, { topic, partition, offset }: ReadRecord): void {
    const problem = this.#progress.delivered(host, `${topic}/${partition}`, Number(offset));
    if (problem !== undefined) this.#cluster.world.fail('group-progress', problem);
  }
}
