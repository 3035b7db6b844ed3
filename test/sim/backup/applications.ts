/**
 * Applications whose work a restore must not skip. Each input has a unique value, which its stage copies
 * to an output topic. They survive any error, and record what they have been told.
 */
import type { Client } from '../../../client/client.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { choose } from '../world.ts';
import { Loops } from './loops.ts';

/** A transform, a consumer that writes to a compacted topic, and a queue's worker. */
export const stages = [
  { input: 'orders', output: 'invoices' },
  { input: 'orders', output: 'ledger' },
  { input: 'jobs', output: 'results' },
] as const;

export interface ApplicationPlan {
  /** `leader` acknowledges outputs above the high watermark. */
  readonly ledgerAcks: 'leader' | 'all';
  /** Deletes orders as soon as both groups have committed them. */
  readonly purges: boolean;
}

/** What the applications of one cluster have seen. Times are the world's wall clock. */
export class Experience {
  /** By value. */
  readonly acknowledged = new Map<
    string,
    { readonly sentMs: number; readonly acknowledgedMs: number }
  >();
  /** When each output was first about to be written, by `topic value`. */
  readonly handledMs = new Map<string, number>();
  /** The leader epoch that last acknowledged each ledger entry. */
  readonly ledgerEpochs = new Map<string, number>();
  readonly tokens: bigint[] = [];
}

export async function createTopics({ admin }: Client, random: SeededRandom): Promise<void> {
  const remote = { 'remote.storage.enable': true, 'segment.bytes': 4_096 };
  for (const name of ['orders', 'invoices', 'jobs', 'results']) {
    // Inputs are often uploaded long before their outputs.
    const uploads = {
      'remote.upload.interval.ms': choose(random, [100, 60_000]),
      'local.retention.bytes': 0,
    };
    await admin.createTopic({
      name,
      partitions: name === 'orders' ? 2 : 1,
      config: { ...remote, ...uploads },
    });
  }
  const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0.01 } as const;
  await admin.createTopic({ name: 'ledger', partitions: 1, config: { ...remote, ...compacted } });
  await admin.createQueue({
    name: 'mail',
    topics: ['jobs'],
    from: 'latest',
    delays: true,
    attempts: 100,
    lockMs: 1_000,
    retry: { initialDelayMs: 100, maxDelayMs: 100 },
  });
}

export class Applications {
  readonly experience = new Experience();
  readonly #cluster: SimCluster;
  readonly #client: Client;
  readonly #plan: ApplicationPlan;
  readonly #random: SeededRandom;
  readonly #loops: Loops;

  constructor(cluster: SimCluster, client: Client, plan: ApplicationPlan, random: SeededRandom) {
    this.#cluster = cluster;
    this.#client = client;
    this.#plan = plan;
    this.#random = random;
    this.#loops = new Loops(cluster.world, random);
  }

  startStages(): void {
    this.#loops.repeat(100, () => this.#invoice());
    this.#loops.repeat(100, () => this.#keepLedger());
    this.#loops.repeat(100, () => this.#work());
    this.#loops.repeat(300, () => this.#takeLock());
  }

  /** Values must differ from those of earlier runs, whose `era` is another. */
  startInputs(era: string): void {
    const producer = this.#client.producer();
    let count = 0;
    const send = async (topic: string, delayMs = 0): Promise<void> => {
      const [value, sentMs] = [`${topic}-${era}-${count++}`, this.#wallMs];
      const deliverAt = delayMs === 0 ? undefined : Math.floor(sentMs) + delayMs;
      const headers = deliverAt === undefined ? {} : { due: String(deliverAt) };
      await producer.send({ topic, key: value, value, headers, ...(deliverAt && { deliverAt }) });
      this.experience.acknowledged.set(value, { sentMs, acknowledgedMs: this.#wallMs });
    };
    this.#loops.repeat(80, () => send('orders'));
    this.#loops.repeat(160, () => send('jobs', choose(this.#random, [0, 0, 500, 6_000])));
    if (this.#plan.purges) this.#loops.repeat(200, () => this.#purge());
  }

  stop(): void {
    this.#loops.stop();
  }

  get #wallMs(): number {
    return this.#cluster.world.time.clock.wall();
  }

  async #invoice(): Promise<void> {
    await using consumer = this.#consumer('billing');
    await using producer = this.#client.producer({
      transactionalId: 'billing',
      transactionTimeoutMs: 2_000,
    });
    await consumer.transform(
      (record, transaction) =>
        void transaction.send(this.#handle('invoices', record.text())).catch(() => undefined),
      { producer },
    );
  }

  async #keepLedger(): Promise<void> {
    await using consumer = this.#consumer('accounting');
    await using producer = this.#client.producer({ acks: this.#plan.ledgerAcks });
    await consumer.run(async (record) => {
      const entry = this.#handle('ledger', record.text());
      // The second record gives compaction something to remove.
      const sent = await producer.sendBatch([
        entry,
        { topic: 'ledger', key: 'last', value: 'x'.repeat(200) },
      ]);
      this.experience.ledgerEpochs.set(entry.value, sent.ranges[0]?.leaderEpoch ?? 0);
    });
  }

  async #work(): Promise<void> {
    await using queue = this.#client.queue('mail');
    await using producer = this.#client.producer();
    await queue.run(
      async (job) => {
        if (this.#wallMs < Number(job.header('due') ?? 0))
          this.#cluster.world.fail(
            'rule restore-skips-no-work',
            `${job.text()} was delivered before it was due`,
          );
        if (this.#random.below(8) === 0) throw new Error('try again');
        await producer.send(this.#handle('results', job.text()));
      },
      { concurrency: 4 },
    );
  }

  async #takeLock(): Promise<void> {
    const lock = await this.#client.lock('leader', { ttlMs: 1_000 });
    this.experience.tokens.push(lock.token);
    await lock.release();
  }

  async #purge(): Promise<void> {
    const { groups, admin } = this.#client;
    const described = await Promise.all(
      ['billing', 'accounting'].map((group) => groups.describe(group)),
    );
    const partition = this.#random.below(2);
    const offsets = described.map(({ partitions }) =>
      Number(partitions.find((each) => each.partition === partition)?.committedOffset ?? 0),
    );
    await admin.deleteRecords({ topic: 'orders', partition, before: BigInt(Math.min(...offsets)) });
    this.#cluster.world.reach('inputs purged');
  }

  #consumer(group: string) {
    const timing = { autoCommitIntervalMs: 50, sessionTimeoutMs: 2_000, closeTimeoutMs: 1_000 };
    return this.#client.consumer({
      group,
      topics: ['orders'],
      from: 'earliest',
      onOutOfRange: 'earliest',
      ...timing,
    });
  }

  #handle(topic: string, text: string | null) {
    const value = text ?? '';
    const { handledMs } = this.experience;
    if (!handledMs.has(`${topic} ${value}`)) handledMs.set(`${topic} ${value}`, this.#wallMs);
    return { topic, key: value, value };
  }
}
