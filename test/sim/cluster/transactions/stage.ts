/** What the clients of the transactional workload share: the plan, the phase and the ledger. */
import { type Client, openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { ClientTransaction } from '../../checkers/transactions.ts';
import { formatError } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { TransactionsPlan } from '../swarm.ts';
import { transactionTopics } from '../variants/transactions.ts';

export interface PlannedRecord {
  readonly topic: string;
  readonly partition: number;
  readonly key: string;
  readonly value: string;
}

export interface PlannedTransaction extends ClientTransaction {
  readonly records: readonly PlannedRecord[];
}

const connectTimeoutMs = 120_000;
/** Large enough to fill a segment every few transactions, so that compaction has work. */
const tableValueBytes = 900;

export class TransactionStage {
  readonly cluster: SimCluster;
  readonly plan: TransactionsPlan;
  readonly ledger: ClientTransaction[] = [];
  /** While `settling`, no transaction begins except those of the transform, and no client crashes. */
  phase: 'running' | 'settling' | 'stopped' = 'running';
  readonly #clients = new Set<Client>();

  constructor(cluster: SimCluster, plan: TransactionsPlan) {
    this.cluster = cluster;
    this.plan = plan;
  }

  /** Draws the records of a transaction, and enters it in the ledger. */
  draw(host: string, random: SeededRandom, count = 2 + random.below(3)): PlannedTransaction {
    const name = `${host}#${this.ledger.length}`;
    const records = Array.from({ length: count }, (_, index): PlannedRecord => {
      const [key, value] = [`k${random.below(12)}`, `${name}.${index}`];
      return random.below(2) === 0
        ? { topic: transactionTopics.events, partition: random.below(2), key, value }
        : {
            topic: transactionTopics.table,
            partition: 0,
            key,
            value: value.padEnd(tableValueBytes),
          };
    });
    const transaction: PlannedTransaction = {
      name,
      records,
      values: records.map(({ value }) => value),
      outcome: 'unknown',
    };
    this.ledger.push(transaction);
    return transaction;
  }

  report(
    transaction: ClientTransaction,
    kind: string,
    outcome: ClientTransaction['outcome'],
  ): void {
    transaction.outcome = outcome;
    this.cluster.world.note(`${transaction.name} ${outcome}`);
    this.cluster.world.reach(`${kind} ${outcome}`);
  }

  pause(random: SeededRandom): Promise<void> {
    return this.cluster.world.sleep(random.below(2 * this.plan.everyMs));
  }

  /** Now and then, waits so long that the end of the transaction races with its timeout. */
  async maybeStall(random: SeededRandom): Promise<void> {
    if (this.phase === 'running' && random.below(25) === 0)
      await this.cluster.world.sleep(this.plan.timeoutMs - 100 + random.below(400));
  }

  /** Runs `work` with a new client. Operational errors end it; any other fails the run. */
  async withClient(
    host: string,
    work: (client: Client) => Promise<void>,
    runtime = this.cluster.clientRuntime(host),
  ): Promise<void> {
    const { world, addresses } = this.cluster;
    try {
      await using client = await openClient(runtime, { brokers: addresses, connectTimeoutMs });
      this.#clients.add(client);
      await work(client);
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      if (code === 'INTERNAL') world.fail('no-defect', `${host}: ${formatError(caught)}`);
      world.note(`${host} ${code} ${message}`);
      world.reach(`transactional client ${code}`);
      await world.sleep(100);
    }
  }

  /**
   * Runs `work` in one process after another until `isDone`. A process crashes, or freezes and comes
   * back as a zombie next to its successor.
   */
  async runProcesses(
    name: string,
    isDone: () => boolean,
    work: (client: Client, host: string, random: SeededRandom) => Promise<void>,
  ): Promise<void> {
    const { cluster, plan } = this;
    const { world } = cluster;
    for (let life = 1; !isDone(); life++) {
      const host = `${name}.${life}`;
      const random = world.random.fork(`life of ${host}`);
      const runtime = cluster.clientRuntime(host);
      const ended = this.withClient(host, (client) => work(client, host, random), runtime).then(
        () => true,
      );
      if (await Promise.race([ended, world.sleep(1 + random.below(2 * plan.lifeMs))])) continue;
      const { clock } = runtime;
      if (this.phase !== 'running') await ended;
      else if (random.below(2) === 0) {
        const frozenMs = random.below(2_000);
        clock.pause();
        world.time.clock.after(frozenMs, () => clock.resume());
        world.time.clock.after(frozenMs + 500, () => cluster.crashClient(host));
      } else cluster.crashClient(host);
    }
  }

  stop(): void {
    this.phase = 'stopped';
    for (const client of this.#clients) void client.close();
  }
}
