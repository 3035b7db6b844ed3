/**
 * A workload that changes metadata continuously. Each writer sets its own topic's `retention.ms` to
 * increasing numbers and occasionally creates a topic. Each number is written once, so the Raft log
 * reveals changes that were lost or applied twice.
 */
import type { Client } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';

/** The outcomes of one writer's changes. */
export interface MetadataHistory {
  readonly topic: string;
  topicId: string;
  /** Numbers that were acknowledged, in order. */
  readonly set: number[];
  /** Topics whose creation was acknowledged. */
  readonly created: string[];
  /** Failure counts by error code. Names are unique, so TOPIC_EXISTS means a double apply. */
  readonly failures: Map<string, number>;
}

const createEvery = 25;

export class MetadataWriter {
  readonly history: MetadataHistory;
  readonly #client: Client;
  readonly #running: Promise<void>;
  #next = 1;
  #acknowledged = 0;
  #lastAckAt = performance.now();
  #longestGapMs = 0;
  #isStopping = false;

  constructor(client: Client, topic: string) {
    this.#client = client;
    this.history = { topic, topicId: '', set: [], created: [], failures: new Map() };
    this.#running = this.#run();
  }

  /**
   * The longest interval without an acknowledgement since the last call, including the current one.
   */
  takeLongestGapMs(): number {
    const now = performance.now();
    const longest = Math.max(this.#longestGapMs, now - this.#lastAckAt);
    this.#longestGapMs = 0;
    // Do not count the time already reported towards the next gap.
    this.#lastAckAt = now;
    return longest;
  }

  /** Waits until `more` additional changes are acknowledged. */
  async waitForAcks(more: number, withinMs = 30_000): Promise<void> {
    const wanted = this.#acknowledged + more;
    const deadline = performance.now() + withinMs;
    while (this.#acknowledged < wanted) {
      if (performance.now() > deadline)
        throw new Error(
          `${this.history.topic}: ${wanted - this.#acknowledged} changes are not acknowledged within ${withinMs} ms`,
        );
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  }

  /** Stops writing and waits for the change in flight. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { topic } = this.history;
    const spec = { name: topic, partitions: 1, replicationFactor: 1 };
    const { topicId } = await this.#client.admin.createTopic(spec);
    this.history.topicId = topicId;
    while (!this.#isStopping) await this.#change(this.#next++);
  }

  async #change(number: number): Promise<void> {
    const { topic, set, created, failures } = this.history;
    try {
      if (number % createEvery === 0) {
        const name = `${topic}-${number}`;
        await this.#client.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
        created.push(name);
      } else {
        await this.#client.admin.alterTopic(topic, { 'retention.ms': number });
        set.push(number);
      }
      this.#acknowledge();
    } catch (caught) {
      const { code } = HighwaterError.from(caught);
      failures.set(code, (failures.get(code) ?? 0) + 1);
    }
  }

  #acknowledge(): void {
    const now = performance.now();
    this.#longestGapMs = Math.max(this.#longestGapMs, now - this.#lastAckAt);
    this.#lastAckAt = now;
    this.#acknowledged++;
  }
}
