/** Produces records with the production client and notes the outcome of each in the ledger. */

import { type Client, openClient } from '../../../../client/client.ts';
import type { Producer } from '../../../../client/index.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { WriterPlan } from '../swarm.ts';
import type { Ledger, SentRecord } from './ledger.ts';

const maxInFlight = 100;

export interface WriterTarget {
  readonly topic: string;
  readonly partitions: number;
}

export interface SimWriterOptions {
  readonly number: number;
  readonly plan: WriterPlan;
  readonly ledger: Ledger;
  readonly targets: readonly WriterTarget[];
  /** Number of distinct keys. By default records have no key. */
  readonly keys?: number;
  /** Maps a topic to its name in the ledger. Defaults to the topic name. */
  readonly nameOf?: (topic: string) => string;
}

export class SimWriter {
  readonly #cluster: SimCluster;
  readonly #number: number;
  readonly #plan: WriterPlan;
  readonly #ledger: Ledger;
  readonly #targets: readonly WriterTarget[];
  readonly #nameOf: (topic: string) => string;
  readonly #keys: number;
  readonly #random: SeededRandom;
  readonly #clock: Clock;
  #client: Client | undefined;
  #producer: Producer | undefined;
  #sent = 0;
  #inFlight = 0;
  #isStopped = false;

  constructor(cluster: SimCluster, options: SimWriterOptions) {
    this.#cluster = cluster;
    this.#number = options.number;
    this.#plan = options.plan;
    this.#ledger = options.ledger;
    this.#targets = options.targets;
    this.#nameOf = options.nameOf ?? ((topic) => topic);
    this.#keys = options.keys ?? 0;
    this.#random = cluster.world.random.fork(`writer ${options.number}`);
    this.#clock = cluster.world.time.clock;
  }

  get isConnected(): boolean {
    return this.#producer !== undefined;
  }

  get inFlight(): number {
    return this.#inFlight;
  }

  async run(): Promise<void> {
    const runtime = this.#cluster.clientRuntime(`writer-${this.#number}`);
    this.#client = await openClient(runtime, {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: 120_000,
    });
    this.#producer = this.#client.producer();
    while (!this.#isStopped) {
      if (this.#inFlight < maxInFlight) this.#send(this.#drawLevel());
      await this.#sleep(1 + this.#random.below(2 * this.#plan.everyMs));
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  get bufferedBytes(): number {
    return this.#producer?.bufferedBytes ?? 0;
  }

  /** Undefined until connected. */
  get client(): Client | undefined {
    return this.#client;
  }

  async close(): Promise<void> {
    await this.#client?.close();
  }

  /** Sends an `acks=all` record to each partition and returns whether all were acknowledged. */
  async probe(): Promise<boolean> {
    const probes = this.#targets.flatMap(({ topic, partitions }) =>
      Array.from({ length: partitions }, (_, partition) => this.#probe(topic, partition)),
    );
    return (await Promise.all(probes)).every(Boolean);
  }

  /**
   * Tries twice. A deposed leader may accept the first record, and its successor then rejects the
   * retry as out of sequence if earlier `acks=leader` writes were lost. The second send starts a
   * new sequence.
   */
  async #probe(topic: string, partition: number): Promise<boolean> {
    const { outcome } = await this.#deliver(topic, partition, 'all');
    if (outcome !== 'maybe-written') return outcome === 'acknowledged';
    return (await this.#deliver(topic, partition, 'all')).outcome === 'acknowledged';
  }

  /** Sends one record and returns the topic ID in its receipt, or undefined if the send failed. */
  async topicWrittenTo(topic: string): Promise<string | undefined> {
    return (await this.#deliver(topic, 0, 'leader')).topicId;
  }

  #drawLevel(): SentRecord['acks'] {
    const { levels } = this.#plan;
    return levels[this.#random.below(levels.length)] ?? 'all';
  }

  #send(acks: SentRecord['acks']): void {
    const target = this.#targets[this.#random.below(this.#targets.length)];
    if (target === undefined) return;
    void this.#deliver(target.topic, this.#random.below(target.partitions), acks);
  }

  async #deliver(topic: string, partition: number, acks: SentRecord['acks']): Promise<SentRecord> {
    const { world } = this.#cluster;
    const number = ++this.#sent;
    const filler = 'x'.repeat(this.#random.below(this.#plan.valueBytes));
    const value = `${this.#number}-${number} ${filler}`;
    const record: SentRecord = {
      value,
      partitionKey: `${this.#nameOf(topic)}/${partition}`,
      key: this.#keys === 0 ? undefined : `k${this.#random.below(this.#keys)}`,
      writer: this.#number,
      number,
      acks,
      outcome: 'in-flight',
      offset: undefined,
      topicId: undefined,
    };
    this.#ledger.sent(record);
    this.#inFlight++;
    try {
      const key = record.key ?? null;
      const receipt = await this.#producer?.send({ topic, partition, key, value }, { acks });
      if (receipt === undefined) throw new HighwaterError('CLOSED', 'no producer');
      record.topicId = receipt.topicId;
      record.epoch = receipt.leaderEpoch;
      this.#ledger.acknowledge(record, Number(receipt.offset), receipt.isFallback);
      world.note(`ack ${value.split(' ', 1)[0]} ${acks} ${record.partitionKey} ${receipt.offset}`);
      world.reach(`ack ${acks}`);
      if (receipt.isDuplicate) world.reach('retry deduplicated');
      if (receipt.isFallback) world.reach('semi-sync fallback ack');
    } catch (caught) {
      const { code, outcome } = HighwaterError.from(caught);
      record.outcome = outcome === 'not-written' ? 'not-written' : 'maybe-written';
      world.note(`nak ${value.split(' ', 1)[0]} ${acks} ${record.partitionKey} ${code} ${outcome}`);
      world.reach(`send ${code} ${record.outcome}`);
    }
    this.#inFlight--;
    return record;
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#clock.after(ms, resolve);
    });
  }
}
