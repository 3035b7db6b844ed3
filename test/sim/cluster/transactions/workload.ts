/** Starts, settles and audits the clients of the `--transactions` variant. */

import { HangingWriteChecker } from '../../checkers/hanging-writes.ts';
import { TransactionChecker } from '../../checkers/transactions.ts';
import { Violation } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { TransactionsPlan } from '../swarm.ts';
import { transactionTopics } from '../variants/transactions.ts';
import { CommittedReader } from './committed-reader.ts';
import { copyOf, runNativeProducer, runTransformer } from './native-clients.ts';
import { TransactionStage } from './stage.ts';
import { Tv1Producer } from './tv1-producer.ts';

const settleMs = 40_000;
const pollIntervalMs = 50;

export class TransactionWorkload {
  readonly #stage: TransactionStage;
  /** Undefined if the run's faults may lose committed records. Only rule transactions-never-hang is checked then. */
  readonly #checker: TransactionChecker | undefined;
  readonly #readers: readonly CommittedReader[];
  #isProducing = true;

  constructor(cluster: SimCluster, plan: TransactionsPlan) {
    const { isOverBudget, unclean, forgetsMs } = cluster.swarm;
    const stage = new TransactionStage(cluster, plan);
    const mayLoseRecords = isOverBudget || unclean !== undefined || forgetsMs !== undefined;
    const checker = mayLoseRecords ? undefined : new TransactionChecker(cluster, plan.topics);
    if (checker !== undefined) cluster.world.watch(checker, new HangingWriteChecker(cluster));
    this.#stage = stage;
    this.#checker = checker;
    this.#readers = [transactionTopics.events, transactionTopics.table].flatMap((topic) =>
      (checker?.histories(topic) ?? []).map(
        (history, partition) => new CommittedReader(stage, { topic, partition, history }),
      ),
    );
  }

  async run(): Promise<void> {
    await Promise.all([
      this.#produce(),
      runTransformer(this.#stage, 'tx-copier-1', { transactionalId: 'tx-copier' }),
      runTransformer(this.#stage, 'tx-copier-2', {}),
      ...this.#readers.map((reader) => reader.run()),
    ]);
  }

  /** Stops beginning transactions and crashing clients. */
  settle(): void {
    this.#stage.phase = 'settling';
  }

  stop(): void {
    this.#stage.stop();
  }

  /** Waits until the healed cluster has finished every transaction, and checks the results. */
  async audit(): Promise<void> {
    const { cluster, ledger } = this.#stage;
    const { events, copies } = transactionTopics;
    const checker = this.#checker;
    await this.#expect(
      'rule sends-get-responses',
      'every transaction call returns',
      () => !this.#isProducing,
    );
    await this.#expect('rule transactions-never-hang', 'every LSO reaches the high watermark', () =>
      this.#isStable(),
    );
    if (checker === undefined) return;
    if (cluster.world.reached.has('transaction-resolved'))
      throw new Violation(
        'rule transactions-never-hang',
        'a transaction hung although no data was lost',
      );
    checker.auditOutcomes(ledger);
    await this.#expect(
      'rule transform-exactly-once',
      'every input is transformed',
      () => this.#isStable() && checker.isTransformed(events, copies, copyOf),
    );
    checker.auditTransform(events, copies, copyOf);
    await this.#expect('rule committed-reads-are-exact', 'every committed record is read', () =>
      this.#readers.every((reader) => reader.isCaughtUp),
    );
  }

  /** Reads every replica in full, so injected corruption must have been repaired first. */
  async auditReplicas(): Promise<void> {
    if (this.#checker === undefined) return;
    const { world } = this.#stage.cluster;
    await world.time.complete(this.#checker.auditReplicas(), settleMs);
    world.reach('transactions audited');
  }

  async #produce(): Promise<void> {
    await Promise.all([
      runNativeProducer(this.#stage, 'tx-named', { transactionalId: 'tx-named' }),
      runNativeProducer(this.#stage, 'tx-anonymous', {}),
      new Tv1Producer(this.#stage).run(),
    ]);
    this.#isProducing = false;
  }

  #isStable(): boolean {
    return this.#stage.cluster.nodes
      .flatMap((node) => [...node.replicas])
      .every(
        ({ log, reader }) =>
          !log.metadata.hasTransactions || reader.lastStableOffset === log.logEndOffset,
      );
  }

  async #expect(rule: string, expectation: string, holds: () => boolean): Promise<void> {
    for (let waitedMs = 0; !holds(); waitedMs += pollIntervalMs) {
      if (waitedMs > settleMs)
        throw new Violation(rule, `not within ${settleMs} virtual ms: ${expectation}`);
      await this.#stage.cluster.world.time.advance(pollIntervalMs);
    }
  }
}
