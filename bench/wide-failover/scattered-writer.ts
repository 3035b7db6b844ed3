/** A producer that writes each partition once, and then a record every few milliseconds to any of them. */
import type { Client, Producer, ProducerRecord } from '../../client/index.ts';
import type { LoadTopic } from '../load/requests.ts';
import { type Tally, ValueRing } from '../load/values.ts';

export const everyMs = 5;

export class ScatteredWriter {
  failed = 0;
  readonly #topic: string;
  readonly #partitions: number;
  readonly #ring: ValueRing;
  readonly #producer: Producer;
  #timer: NodeJS.Timeout | undefined;
  #sent = 0;
  /** The time of each send since the last look. */
  readonly #times: Promise<number>[] = [];

  constructor(client: Client, { topic, valueBytes }: LoadTopic, partitions: number) {
    this.#topic = topic;
    this.#partitions = partitions;
    this.#ring = new ValueRing(valueBytes);
    this.#producer = client.producer();
  }

  async start(): Promise<void> {
    const all = Array.from({ length: this.#partitions }, (_, partition) => this.#next(partition));
    await this.#producer.sendBatch(all);
    // Whoever fails before `stop` is not kept from ending.
    this.#timer = setInterval(() => this.#times.push(this.#timeOfSend()), everyMs).unref();
  }

  /** Of the sends since the last call, once they have their outcome. */
  async takeSlowestMs(): Promise<number> {
    return Math.max(0, ...(await Promise.all(this.#times.splice(0))));
  }

  /** What was sent. */
  async stop(): Promise<Tally> {
    clearInterval(this.#timer);
    await this.#producer.close();
    return this.#ring.tally(this.#sent);
  }

  async #timeOfSend(): Promise<number> {
    const record = this.#next(Math.floor(Math.random() * this.#partitions));
    const sentMs = performance.now();
    await this.#producer.send(record).catch(() => this.failed++);
    return performance.now() - sentMs;
  }

  #next(partition: number): ProducerRecord {
    return { topic: this.#topic, partition, value: this.#ring.at(this.#sent++) };
  }
}
