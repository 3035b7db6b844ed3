/**
 * Runs the transactions of one transactional ID, one at a time. They have their own producer
 * pipeline, so plain sends never share a batch or a sequence with them.
 *
 * Invariants:
 * 1. A commit is requested only after every write was acknowledged. A transaction that fails before
 *    that can never commit, so it is `not-written` even if its abort request fails too.
 * 2. No two transactions write with the same producer epoch. If a transaction's end is in doubt, the
 *    next one first initializes again, which aborts whatever is still open.
 */
import type { TransactionRef } from '../../proto/generated/highwater/v1/common.ts';
import { transactionService } from '../../proto/generated/highwater/v1/transaction.ts';
import { anonymousTransactionPrefix } from '../../proto/model/coordination/transactional-id.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { ClientContext } from '../context/client-context.ts';
import { CoordinatorClient } from '../context/coordinator-client.ts';
import type { Session } from '../session.ts';
import type { PartitionProducer } from './partition-producer.ts';
import type { ProducerIdSource } from './producer-id-manager.ts';
import { Transaction, type TransactionWriter } from './transaction.ts';

export interface TransactionManagerOptions {
  readonly transactionalId: string | undefined;
  readonly transactionTimeoutMs: number;
  /** The time limit for initializing and for committing, including retries. */
  readonly deliveryTimeoutMs: number;
  /** Learns of a transaction's writes when it commits. */
  readonly session: Session;
  createWriter(ids: ProducerIdSource): WriterPipeline;
}

interface WriterPipeline extends TransactionWriter {
  readonly bufferedBytes: number;
  close(options: { readonly timeoutMs: number }): Promise<void>;
}

/** The transaction in progress. */
interface Attempt {
  readonly ref: TransactionRef;
  readonly partitions: Set<PartitionProducer>;
  /** The first error, which dooms the transaction. */
  failure?: { readonly error: unknown };
}

/** After this long without a request the coordinator may have forgotten the ID, so it is renewed. */
const maxIdleMs = 60_000;
/** An abort only releases readers sooner than the timeout would, so the caller waits little for it. */
const abortTimeoutMs = 5_000;

export class TransactionManager {
  readonly #context: ClientContext;
  readonly #options: TransactionManagerOptions;
  readonly #instanceId: string;
  readonly #transactionalId: string;
  readonly #coordinator: CoordinatorClient;
  readonly #writer: WriterPipeline;
  readonly #queue = new Semaphore(1);
  readonly #stop = new AbortController();
  /** The latest identity from the coordinator. */
  #ref: TransactionRef | undefined;
  /** Until when a transaction may begin with `#ref`. */
  #usableUntilMs = Number.NEGATIVE_INFINITY;
  #attempt: Attempt | undefined;

  constructor(context: ClientContext, options: TransactionManagerOptions) {
    this.#context = context;
    this.#options = options;
    this.#instanceId = context.runtime.random.uuid();
    this.#transactionalId =
      options.transactionalId ?? anonymousTransactionPrefix + this.#instanceId;
    this.#coordinator = transactionCoordinatorClient(
      context,
      this.#transactionalId,
      this.#stop.signal,
    );
    this.#writer = options.createWriter({
      waitedMs: 0,
      provide: (partition) => this.#provide(partition),
      retire: () => undefined,
      close: () => undefined,
    });
  }

  get bufferedBytes(): number {
    return this.#writer.bufferedBytes;
  }

  run<Result>(body: (transaction: Transaction) => Result | Promise<Result>): Promise<Result> {
    return this.#queue.run(() => this.#run(body), this.#stop.signal);
  }

  /** Resolves when the transactions that were started so far have ended. */
  flush(): Promise<void> {
    return this.#queue.run(() => Promise.resolve());
  }

  /** Fails queued and running transactions. The coordinator aborts an open one at its timeout. */
  close(error: HighwaterError): void {
    if (this.#attempt !== undefined) doom(this.#attempt, error);
    this.#stop.abort(error);
    this.#coordinator.close();
    void this.#writer.close({ timeoutMs: 0 });
  }

  async #run<Result>(
    body: (transaction: Transaction) => Result | Promise<Result>,
  ): Promise<Result> {
    const attempt: Attempt = { ref: await this.#begin(), partitions: new Set() };
    this.#attempt = attempt;
    const transaction = Transaction.begin(this.#writer, (error) => doom(attempt, error));
    const result = (async () => body(transaction))();
    await result.catch((caught: unknown) => doom(attempt, caught));
    const staged = await transaction.seal(attempt.failure === undefined ? attempt.ref : undefined);
    this.#attempt = undefined;
    for (const partition of attempt.partitions) partition.queue.sequence.end();
    const hasWritten = attempt.partitions.size > 0 || staged.length > 0;
    if (attempt.failure !== undefined) {
      const { error } = attempt.failure;
      const cause = await result.then(
        () => error,
        (thrown: unknown) => (isConsequence(thrown) ? error : thrown),
      );
      throw asAborted(hasWritten ? await this.#abort(attempt.ref, cause) : cause);
    }
    if (hasWritten) await this.#commit(attempt);
    for (const changes of staged) changes.onCommitted?.();
    return result;
  }

  async #begin(): Promise<TransactionRef> {
    const { runtime } = this.#context;
    if (this.#ref !== undefined && runtime.clock.now() < this.#usableUntilMs) return this.#ref;
    const { transactionTimeoutMs, deliveryTimeoutMs } = this.#options;
    const request = {
      transactionalId: this.#transactionalId,
      timeoutMs: transactionTimeoutMs,
      instanceId: this.#instanceId,
      current: this.#ref,
    };
    try {
      return this.#adopt(
        await this.#coordinator.call(
          transactionService.initTransactions,
          request,
          deliveryTimeoutMs,
        ),
      );
    } catch (caught) {
      throw asAborted(caught);
    }
  }

  async #commit({ ref, partitions }: Attempt): Promise<void> {
    for (const { topic, partition, writtenEnds } of partitions)
      for (const end of writtenEnds.slice(-1))
        this.#options.session.advance(topic.topicId, partition, end);
    try {
      await this.#end(ref, true, this.#options.deliveryTimeoutMs);
    } catch (caught) {
      const error = HighwaterError.from(caught);
      // TRANSACTION_ABORTED states the outcome, whatever became of earlier attempts.
      if (!error.mayHaveBeenApplied || error.code === 'TRANSACTION_ABORTED') throw asAborted(error);
      throw new HighwaterError(
        'OUTCOME_UNKNOWN',
        `the transaction may or may not have committed: ${error.message}`,
        {
          cause: error,
          details: { transactionalId: ref.transactionalId, lastCode: error.code },
        },
      );
    }
  }

  /**
   * Aborts, and returns the error to report. A partition rejects an old epoch in the same way after
   * a timeout as after a takeover, so only the coordinator is believed that the producer is fenced.
   */
  async #abort(ref: TransactionRef, cause: unknown): Promise<unknown> {
    const refusal = await this.#end(ref, false, abortTimeoutMs).then(
      () => undefined,
      (caught: unknown) => HighwaterError.from(caught),
    );
    if (!(cause instanceof HighwaterError)) return cause;
    if (refusal?.code === 'PRODUCER_FENCED') return refusal;
    if (cause.code !== 'PRODUCER_FENCED') return cause;
    const message = `the transaction was aborted; it may have exceeded transactionTimeoutMs (${this.#options.transactionTimeoutMs})`;
    return new HighwaterError('TRANSACTION_ABORTED', message, { cause });
  }

  async #end(transaction: TransactionRef, commit: boolean, timeoutMs: number): Promise<void> {
    this.#usableUntilMs = Number.NEGATIVE_INFINITY;
    this.#adopt(
      await this.#coordinator.call(
        transactionService.endTransaction,
        { transaction, commit },
        timeoutMs,
      ),
    );
  }

  #adopt(ref: TransactionRef): TransactionRef {
    this.#ref = ref;
    this.#usableUntilMs = this.#context.runtime.clock.now() + maxIdleMs;
    return ref;
  }

  /** Starts a partition's sequence. One that asks twice has lost it, and cannot continue. */
  #provide(partition: PartitionProducer): void {
    const attempt = this.#attempt;
    if (attempt === undefined) return;
    const isFirst = !attempt.partitions.has(partition);
    attempt.partitions.add(partition);
    if (isFirst && attempt.failure === undefined)
      return partition.queue.sequence.begin(attempt.ref);
    const message = `the write to ${partition.topic.name}/${partition.partition} cannot continue after an earlier failure`;
    const error =
      partition.queue.batches()[0]?.failure ?? new HighwaterError('TRANSACTION_ABORTED', message);
    // Deferred, because the batch has no waiters yet.
    this.#context.runtime.clock.soon(() => {
      if (this.#attempt === attempt) doom(attempt, error);
    });
  }
}

/** Creates a client for the coordinator of a transactional ID. */
export function transactionCoordinatorClient(
  context: ClientContext,
  transactionalId: string,
  signal: AbortSignal,
): CoordinatorClient {
  const method = transactionService.findTransactionCoordinator;
  return new CoordinatorClient(
    context,
    (options) => context.calls.call(method, { transactionalId }, options),
    signal,
  );
}

/** Records a failure, and drops the unfinished batches so that the abort need not wait for them. */
function doom(attempt: Attempt, error: unknown): void {
  attempt.failure ??= { error };
  for (const partition of attempt.partitions) {
    partition.queue.sequence.end();
    if (!partition.queue.isEmpty)
      partition.failAll(
        new HighwaterError('TRANSACTION_ABORTED', 'the transaction has failed', {
          cause: attempt.failure.error,
        }),
      );
  }
}

/** Whether the callback merely passed on the rejection of a send that `doom` dropped. */
function isConsequence(thrown: unknown): boolean {
  return thrown instanceof HighwaterError && thrown.code === 'TRANSACTION_ABORTED';
}

/** A write that may be in the log still has no effect if its transaction cannot commit. */
function asAborted(error: unknown): unknown {
  if (!(error instanceof HighwaterError) || !error.mayHaveBeenApplied) return error;
  return new HighwaterError(error.code, error.message, {
    details: error.details,
    cause: error,
    outcome: 'not-written',
  });
}
