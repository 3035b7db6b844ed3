/**
 * Kills a processor between the debit and the credit of a transfer. Runs once with plain writes, and
 * once in a transaction whose coordinator is killed too. Judges both by the log.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { Client, Isolation } from '../../../client/index.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { until } from '../../testing/cluster-view.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import type { Stage } from './harness/stage.ts';

/** A debit of Alice's account if the amount is negative, otherwise a credit of Bob's. */
interface Entry {
  readonly transfer: number;
  readonly amount: number;
}

const transfers = [1, 2, 3, 4, 5];
const interruptedTransfer = 3;
const transferAmount = 10;
const openingBalance = 100;
const transactionalId = 'teller';
const recoveryTimeoutMs = 60_000;

export const transactionsLesson: Lesson = {
  takeaway:
    'Exactly once does not mean that the work runs once. It means that the output and the input offset commit together, and that readers skip every other attempt.',
  async play(stage) {
    const { story, claims } = stage;
    const cluster = await stage.cluster();
    const { client } = cluster;
    await client.admin.createTopic({ name: 'transfers', partitions: 1, replicationFactor: 3 });
    await cluster.producer().sendBatch(
      transfers.map((number) => ({
        topic: 'transfers',
        key: String(number),
        value: String(transferAmount),
      })),
    );

    story.chapter(
      `Alice has ${openingBalance} coins and sends Bob ${transfers.length} transfers of ${transferAmount}. Their accounts are in different partitions.`,
    );
    const plain = new Ledger(stage, cluster, 'plain');
    await plain.crashProcessor();
    const damaged = await plain.resume();
    story.explain(
      'The debit was written but the offset was not committed, so the new processor debited Alice again. Committing the offset first would have lost the credit instead.',
    );

    story.chapter('The same again, with the debit, the credit and the offset in one transaction.');
    const ledger = new Ledger(stage, cluster, 'transactional');
    const during = await ledger.crashProcessor();
    const coordinator = await findCoordinator(client);
    story.step(`Node ${coordinator} coordinates the transaction, and crashes too.`);
    await cluster.faults.kill(coordinator);
    const { state } = await client.transactions.describe(transactionalId);
    story.observe(`Another node loads ${transactionsTopic} and finds the transaction ${state}.`);
    const after = await ledger.resume();
    const written = await ledger.read('uncommitted');
    story.explain(
      'The new processor has the same transactional ID, so the new coordinator aborted what the old processor left open. That debit is still in the log, followed by an abort marker.',
    );

    claims.equals('Without a transaction, {coin} vanished.', -sum(damaged), transferAmount);
    claims.equals(
      'With one, the total in mid-transfer was {}.',
      openingBalance + sum(during),
      openingBalance,
    );
    claims.equals(
      'After both crashes, the total is {}.',
      openingBalance + sum(after),
      openingBalance,
    );
    claims.equals(
      'Each transfer was debited once: {}.',
      debits(after).map(({ transfer }) => transfer),
      transfers,
    );
    claims.equals(
      'Each transfer was credited once: {}.',
      credits(after).map(({ transfer }) => transfer),
      transfers,
    );
    claims.atLeast(
      'The log has {aborted record} that readers skip.',
      written.length - after.length,
      1,
    );
  },
};

/** A topic of account entries, and the processors that write it. */
class Ledger {
  readonly #stage: Stage;
  readonly #cluster: LessonCluster;
  readonly #topic: string;

  constructor(stage: Stage, cluster: LessonCluster, topic: 'plain' | 'transactional') {
    this.#stage = stage;
    this.#cluster = cluster;
    this.#topic = topic;
  }

  /** Kills the first processor in mid-transfer, and returns what readers then see. */
  async crashProcessor(): Promise<Entry[]> {
    const { story } = this.#stage;
    await this.#cluster.client.admin.createTopic({
      name: this.#topic,
      partitions: 2,
      replicationFactor: 3,
    });
    this.#cluster.recorder.focus({ [`${this.#topic}/0`]: 'Alice', [`${this.#topic}/1`]: 'Bob' });
    const processor = this.#startProcessor(String(interruptedTransfer));
    const exited = new AbortController();
    processor.once('exit', () => exited.abort());
    await once(processor, 'message', { signal: exited.signal });
    processor.kill('SIGKILL');
    story.act(
      'fault',
      `The processor debits Alice for transfer ${interruptedTransfer} and is killed before it credits Bob.`,
    );
    return this.#observeAfter(interruptedTransfer - 1);
  }

  /** Lets another processor book the remaining transfers, and returns what readers then see. */
  async resume(): Promise<Entry[]> {
    this.#stage.story.step("A new processor continues from the group's committed offset.");
    const processor = this.#startProcessor('never');
    const entries = await this.#observeAfter(transfers.length);
    processor.kill('SIGKILL');
    return entries;
  }

  async read(isolation: Isolation): Promise<Entry[]> {
    const entries: Entry[] = [];
    for await (const record of this.#cluster.client.reader({
      topic: this.#topic,
      from: 'earliest',
      follow: false,
      level: 'leader',
      isolation,
    }))
      entries.push({ transfer: Number(String(record.key)), amount: Number(record.text()) });
    return entries;
  }

  /** Waits for both halves of a transfer, because a commit reaches one partition after another. */
  async #observeAfter(last: number): Promise<Entry[]> {
    const entries = await until(
      () => this.read('committed'),
      (found) => found.filter(({ transfer }) => transfer === last).length >= 2,
      `transfer ${last} is booked`,
      recoveryTimeoutMs,
    );
    const [alice, bob] = [openingBalance + sum(debits(entries)), sum(credits(entries))];
    this.#stage.story.observe(`Alice has ${alice} and Bob has ${bob}: ${alice + bob} in total.`);
    return entries;
  }

  #startProcessor(haltAt: string) {
    const program = packagePath('dist/tools/demo/lessons/transactions-worker.js');
    const processor = fork(program, [this.#topic, haltAt, ...this.#cluster.processes.brokers], {
      execArgv: [],
    });
    this.#stage.onClose(() => {
      processor.kill('SIGKILL');
      return Promise.resolve();
    });
    return processor;
  }
}

/** The coordinator is the leader of the internal partition that the ID hashes to. */
async function findCoordinator({ admin }: Client): Promise<number> {
  const leader = await until(
    async () => {
      const { partitions } = await admin.describeTopic(transactionsTopic);
      return partitions[internalPartition(transactionalId, partitions.length)]?.leader;
    },
    (node) => node !== undefined,
    'a transaction coordinator',
  );
  return leader ?? 0;
}

function debits(entries: readonly Entry[]): Entry[] {
  return entries.filter(({ amount }) => amount < 0);
}

function credits(entries: readonly Entry[]): Entry[] {
  return entries.filter(({ amount }) => amount > 0);
}

function sum(entries: readonly Entry[]): number {
  return entries.reduce((total, { amount }) => total + amount, 0);
}
