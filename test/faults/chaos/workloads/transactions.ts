/**
 * Producers commit, abort and abandon transactions across partitions. Processes copy the result
 * with `consumer.transform`, and are killed or frozen in mid-transaction. Readers follow both topics.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { isInDoubt } from '../../../../client/consumer/transform.ts';
import type { Producer, ReadRecord } from '../../../../client/index.ts';
import {
  bundleClient,
  createWorkloadTopic,
  type RunningWorkload,
  readFinalLog,
  type WorkloadContext,
  type WorkloadReport,
} from './optional-workload.ts';
import { Progress, settle } from './progress.ts';
import {
  type AttemptedTransaction,
  auditTransactions,
  type Observation,
} from './transaction-audit.ts';

const input = 'transactions';
const output = 'copies';
const partitions = 3;
const writerIds = ['writer-1', 'writer-2', 'writer-3'];
const copierIds = ['copier-1', 'copier-2'];
/** Longer than a copier's session and shorter than its transaction timeout, so it wakes as a zombie. */
const pauseMs = 4_000;
const disturbanceIntervalMs = 20_000;

export async function startTransactionWorkload(context: WorkloadContext): Promise<RunningWorkload> {
  for (const topic of [input, output]) await createWorkloadTopic(context.client, topic, partitions);
  const workload = new TransactionWorkload(context);
  await workload.start();
  return workload;
}

class TransactionWorkload implements RunningWorkload {
  readonly #context: WorkloadContext;
  readonly #progress = new Progress([...writerIds, `reader of ${input}`, `reader of ${output}`]);
  readonly #attempts: AttemptedTransaction[] = [];
  readonly #liveInput: Observation[] = [];
  readonly #liveOutput: Observation[] = [];
  readonly #violations: string[] = [];
  readonly #copiers = new Map<string, ChildProcess>();
  readonly #stop = new AbortController();
  readonly #activeWriters = new Set(writerIds);
  #isFinishing = false;
  #deliberateAborts = 0;
  #disturbances = 0;
  #disturbedAtMs = performance.now();

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  async start(): Promise<void> {
    const programFor = await bundleClient(this.#context, 'transaction-copier.ts');
    for (const [index, id] of copierIds.entries()) this.#startCopier(programFor(index), id);
    const tasks = [
      ...writerIds.map((id) => this.#write(id)),
      this.#follow(input, this.#liveInput),
      this.#follow(output, this.#liveOutput),
    ];
    for (const task of tasks)
      task.catch((caught: unknown) => {
        if (!this.#stop.signal.aborted) this.#violations.push(`a client failed: ${String(caught)}`);
      });
    await this.#settle('the clients to start', () => this.#progress.hasStarted);
  }

  async finish(): Promise<WorkloadReport> {
    const activity = this.#progress.report();
    this.#isFinishing = true;
    const anomalies = await this.#audit().finally(() => {
      this.#stop.abort();
      for (const copier of this.#copiers.values()) copier.kill('SIGKILL');
    });
    if (this.#deliberateAborts === 0 || this.#disturbances === 0)
      this.#violations.push('inconclusive run: it needs an aborted write and a killed copier');
    const count = (wanted: AttemptedTransaction['outcome']) =>
      `${this.#attempts.filter(({ outcome }) => outcome === wanted).length} ${wanted}`;
    return {
      summary: `${count('committed')}, ${count('aborted')} (${this.#deliberateAborts} on purpose), ${count('unknown')}, ${this.#liveOutput.length} records copied, ${this.#disturbances} copiers killed or frozen${activity.summary}`,
      violations: [...this.#violations, ...activity.violations, ...anomalies],
    };
  }

  async #audit(): Promise<string[]> {
    const { client } = this.#context;
    await this.#settle('every writer to commit again', () => this.#activeWriters.size === 0);
    const written = (await readFinalLog(client, input)).map(toObservation);
    await this.#settle(
      'the copiers and readers to catch up',
      () => Math.min(this.#liveInput.length, this.#liveOutput.length) >= written.length,
    );
    await this.#settle('every transaction to end', async () =>
      (await client.transactions.list()).every(({ startedAtMs }) => startedAtMs === undefined),
    );
    const copied = (await readFinalLog(client, output)).map(toObservation);
    return auditTransactions(
      this.#attempts,
      { live: this.#liveInput, final: written },
      { live: this.#liveOutput, final: copied },
    );
  }

  async #settle(...args: Parameters<typeof settle>): Promise<void> {
    this.#violations.push(...(await settle(...args)));
  }

  /** Runs transactions until one commits after the faults have ended. */
  async #write(writer: string): Promise<void> {
    const { client, random } = this.#context;
    let transactionalId = writer;
    // The delivery timeout is shorter than some outages, so that commits get unknown outcomes.
    const open = () =>
      client.producer({ transactionalId, transactionTimeoutMs: 4_000, deliveryTimeoutMs: 3_000 });
    let producer = open();
    for (let number = 0; this.#activeWriters.has(writer); number++) {
      const name = `${writer}.${number}`;
      const outcome = await this.#transact(producer, name, async () => {
        if (random.below(5) > 0) return;
        this.#deliberateAborts++;
        if (random.below(5) === 0) {
          // A crash. The successor aborts the transaction or, if it has a new ID, the timeout does.
          await producer.close({ timeoutMs: 0 });
          if (random.below(10) === 0) transactionalId = name;
          producer = open();
        }
        throw new Error('aborted on purpose');
      });
      if (outcome === 'committed') this.#progress.mark(writer);
      if (outcome === 'committed' && this.#isFinishing) this.#activeWriters.delete(writer);
      await sleep(random.below(150), undefined, { signal: this.#stop.signal });
    }
    await producer.close();
  }

  async #transact(
    producer: Producer,
    name: string,
    beforeCommit: () => Promise<void>,
  ): Promise<AttemptedTransaction['outcome']> {
    const records = Array.from({ length: partitions }, (_, partition) => ({
      topic: input,
      partition,
      value: `${name}/${partition}`,
    }));
    const outcome = await producer
      .transaction(async (transaction) => {
        await Promise.all(records.map((record) => transaction.send(record)));
        await beforeCommit();
      })
      .then(
        () => 'committed' as const,
        (caught: unknown) => (isInDoubt(caught) ? 'unknown' : 'aborted'),
      );
    this.#attempts.push({ values: records.map(({ value }) => value), outcome });
    return outcome;
  }

  async #follow(topic: string, seen: Observation[]): Promise<void> {
    const { signal } = this.#stop;
    for await (const record of this.#context.client.reader({
      topic,
      from: 'earliest',
      readFrom: 'nearest',
      signal,
    })) {
      seen.push(toObservation(record));
      this.#progress.mark(`reader of ${topic}`);
    }
  }

  #startCopier(program: string, id: string): void {
    const copier = fork(program, [id, input, output, ...this.#context.cluster.brokers], {
      execArgv: [],
    });
    this.#copiers.set(id, copier);
    copier.on('message', () => this.#disturb(copier));
    copier.once('exit', (code) => {
      if (code !== null) this.#violations.push(`${id} exited with code ${code}`);
      else if (!this.#stop.signal.aborted) this.#startCopier(program, id);
    });
  }

  #disturb(copier: ChildProcess): void {
    if (this.#isFinishing || performance.now() < this.#disturbedAtMs + disturbanceIntervalMs)
      return;
    this.#disturbedAtMs = performance.now();
    const signal = this.#disturbances++ % 2 === 0 ? 'SIGKILL' : 'SIGSTOP';
    copier.kill(signal);
    if (signal === 'SIGSTOP') setTimeout(() => copier.kill('SIGCONT'), pauseMs);
  }
}

function toObservation(record: ReadRecord): Observation {
  return { position: `${record.partition}@${record.offset}`, value: record.text() };
}
