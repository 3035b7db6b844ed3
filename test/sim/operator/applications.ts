/** The applications of a cluster that is being operated. They write more than they read, so a backlog builds up. */
import type { Client } from '../../../client/client.ts';
import { Session } from '../../../client/session.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { choose, Violation, type World } from '../world.ts';

/** A group reads `events`, a queue works on `jobs`, `table` is compacted, and `archive` may lose records. */
export const topics = ['events', 'jobs', 'table', 'archive'] as const;
export const group = 'readers';
export const queue = 'mail';

const keys = 5;
const maxWaitMs = 120_000;

export class Applications {
  /** Whether a job must wait until every earlier one of its key has finished. */
  hasKeyOrder = false;
  readonly #world: World;
  readonly #client: Client;
  readonly #random: SeededRandom;
  readonly #producer: ReturnType<Client['producer']>;
  /** The record at offset n of each topic has the value n, and the key n modulo `keys`. */
  readonly #counts = { events: 0, jobs: 0, table: 0, archive: 0 };
  #consumed = 0;
  readonly #finished = new Set<number>();

  constructor(world: World, client: Client) {
    this.#world = world;
    this.#client = client;
    this.#random = world.random.fork('applications');
    this.#producer = client.producer({ acks: 'all' });
  }

  get acknowledged(): number {
    return topics.reduce((sum, topic) => sum + this.#counts[topic], 0);
  }

  async write(): Promise<void> {
    for (const topic of topics)
      for (let left = 2 + this.#random.below(8); left > 0; left--) {
        const number = this.#counts[topic]++;
        const value = `${number}`.padEnd(choose(this.#random, [10, 300, 1_000]));
        await this.#run(this.#producer.send({ topic, key: `${number % keys}`, value }));
      }
  }

  /** Lets the group read a share of its backlog. It may repeat records, but never skip one. */
  async consume(share: number): Promise<void> {
    const until = this.#consumed + share * (this.#counts.events - this.#consumed);
    const consumer = this.#client.consumer({ group, topics: ['events'], from: 'earliest' });
    const running = consumer.run((record) => {
      const number = Number(record.text());
      if (number > this.#consumed)
        this.#world.fail('skipped', `the group read ${number} before ${this.#consumed}`);
      this.#consumed = Math.max(this.#consumed, number + 1);
    });
    await this.#finish('group', () => this.#consumed >= until, running);
    await this.#run(consumer.close());
  }

  /** Runs a share of the waiting jobs. */
  async work(share: number): Promise<void> {
    const until = this.#finished.size + share * (this.#counts.jobs - this.#finished.size);
    const worker = this.#client.queue(queue);
    const running = worker.run(
      async (job) => {
        const number = Number(job.text());
        if (this.hasKeyOrder) this.#checkTurn(number);
        await this.#world.sleep(1 + this.#random.below(50));
        this.#finished.add(number);
      },
      { concurrency: 4 },
    );
    await this.#finish('queue', () => this.#finished.size >= until, running);
    await this.#run(worker.close());
  }

  /** Checks that every record from `archiveStart` on, and the last of each key in `table`, can be read. */
  async expectRecords(archiveStart: number): Promise<void> {
    for (const topic of topics) {
      const reader = this.#client.reader({ topic, follow: false, session: new Session() });
      const reading = Array.fromAsync(reader, (record) => Number(record.text()));
      let read: number[] | undefined;
      await this.#finish(
        `reader of ${topic}`,
        () => read !== undefined,
        reading.then((all) => (read = all)),
      );
      const end = this.#counts[topic];
      const start = { events: 0, jobs: 0, table: Math.max(0, end - keys), archive: archiveStart }[
        topic
      ];
      const found = read?.filter((number) => number >= start) ?? [];
      if (found.length !== end - start || found.some((number, index) => number !== start + index))
        throw new Violation(
          'records',
          `${topic} should have ${start} to ${end - 1}, but has ${found.join()}`,
        );
    }
  }

  #checkTurn(job: number): void {
    for (let earlier = job - keys; earlier >= 0; earlier -= keys)
      if (!this.#finished.has(earlier))
        this.#world.fail('key order', `job ${job} overtook job ${earlier}`);
  }

  async #finish(subject: string, isDone: () => boolean, running: Promise<unknown>): Promise<void> {
    running.catch((error: unknown) =>
      this.#world.fail('progress', `the ${subject} failed: ${String(error)}`),
    );
    if (!(await this.#world.time.runUntil(isDone, maxWaitMs)))
      throw new Violation('progress', `the ${subject} is stuck`);
  }

  #run<Value>(work: Promise<Value>): Promise<Value> {
    return this.#world.time.complete(work, maxWaitMs);
  }
}
