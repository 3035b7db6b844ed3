/**
 * A background workload that repeatedly creates and deletes topics, updates a compacted topic and
 * commits a group offset. It records what was acknowledged, for checking later.
 */
import { expect } from 'vitest';
import type { Client, Producer } from '../../../client/index.ts';
import { readReplica, until } from '../../../tools/testing/cluster-view.ts';

const compacted = { topic: 'latest', partition: 0 };
const group = 'readers';
const keyCount = 3;
const limits = { timeoutMs: 2_000 };

export class MixedWorkload {
  readonly #client: Client;
  readonly #producer: Producer;
  /** Whether each topic exists. Omits topics whose last change has an unknown outcome. */
  readonly #topics = new Map<string, boolean>();
  /** The offset of the newest value of each key. */
  readonly #newest = new Map<number, bigint>();
  #committed = -1n;
  #isStopped = false;
  readonly #running: Promise<void>;

  private constructor(client: Client) {
    this.#client = client;
    this.#producer = client.producer();
    this.#running = this.#run();
  }

  static async begin(client: Client): Promise<MixedWorkload> {
    const config = { 'cleanup.policy': 'compact', 'segment.bytes': '4096' } as const;
    await client.admin.createTopic({ name: compacted.topic, partitions: 1, config });
    return new MixedWorkload(client);
  }

  /** Resolves once another round has completed. */
  async nextRound(): Promise<void> {
    const before = this.#committed;
    const committed = () => Promise.resolve(this.#committed);
    await until(committed, (now) => now > before, 'a further commit', 60_000);
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  /** Stops the workload and checks that every acknowledged change is present. */
  async expectKept(): Promise<void> {
    await this.stop();
    const names = new Set((await this.#client.admin.listTopics()).map(({ name }) => name));
    expect([...this.#topics].filter(([name, exists]) => names.has(name) !== exists)).toEqual([]);
    const found = await readReplica(this.#client, compacted);
    for (const [key, offset] of this.#newest) {
      const last = found.findLast(({ value }) => Number(value.toString()) === key);
      expect(last?.offset).toBeGreaterThanOrEqual(offset);
    }
    const { partitions } = await this.#client.groups.describe(group);
    expect(partitions[0]?.committedOffset).toBeGreaterThanOrEqual(this.#committed);
  }

  async #run(): Promise<void> {
    // Rounds fail while nodes are down. Only their acknowledged steps are recorded.
    for (let round = 0; !this.#isStopped; round++) await this.#round(round).catch(() => undefined);
  }

  async #round(round: number): Promise<void> {
    const { admin, groups } = this.#client;
    const name = `passing-${round}`;
    await admin.createTopic({ name, partitions: 1 }, limits);
    this.#topics.set(name, true);
    await this.#producer.send({ topic: name, value: 'v' });
    const earlier = `passing-${round - 2}`;
    if (this.#topics.delete(earlier)) {
      await admin.deleteTopic(earlier, limits);
      this.#topics.set(earlier, false);
    }
    const key = round % keyCount;
    const record = { ...compacted, key: String(key), value: String(key).padEnd(2_000) };
    const { offset } = await this.#producer.send(record);
    this.#newest.set(key, offset);
    await groups.reset(group, { ...compacted, to: { offset } }, limits);
    this.#committed = offset;
  }
}
