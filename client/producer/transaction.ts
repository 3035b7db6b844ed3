import type { TransactionRef } from '../../proto/generated/highwater/v1/common.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type JobControls, stageAck } from '../queue/job.ts';
import type { ReadBatch, ReadRecord } from '../records/read-record.ts';
import type { RecordFor, Topic, TypedRecord } from '../typed/topic.ts';
import { findUnknownOption, invalidRequest } from '../validation.ts';
import type { SentBatch } from './batch-waiters.ts';
import type { SendOptions } from './producer-options.ts';
import type { Receipt } from './receipt.ts';

/** The producer pipeline that writes transactional batches. */
export type TransactionWriter = Pick<Transaction, 'send' | 'sendBatch'>;

/** Changes other than records that take effect with a transaction, such as a consumer's offsets. */
export interface StagedChanges {
  /** Sends the changes to the broker that holds them until the transaction ends. */
  send(transaction: TransactionRef): Promise<void>;
  onCommitted?(): void;
}

/** A {@link Consumer}, as far as {@link Transaction.commitOffset} needs it. */
export interface TransactionalConsumer {
  /** The consumer's member ID. */
  readonly memberId: string;
  /** @internal */
  stageOffset(transaction: Transaction, handled: ReadRecord | TypedRecord | ReadBatch): void;
}

/** Shared by a transaction and its parts. */
interface TransactionState {
  readonly writer: TransactionWriter;
  readonly onFailure: (error: unknown) => void;
  readonly pending: Set<Promise<unknown>>;
  readonly staged: Set<StagedChanges>;
  isSealed: boolean;
}

/**
 * A transaction in progress, passed to the callback of {@link Producer.transaction} or
 * {@link Consumer.transform}.
 *
 * Sends need not be awaited, and batch better if they are not: the commit waits for all of them. If
 * any operation fails, the transaction aborts, even if the callback catches the error.
 */
export class Transaction {
  /**
   * The errors of the operations that were started through this object.
   * @internal
   */
  readonly failures: unknown[] = [];
  readonly #state: TransactionState;
  #isUsed = false;
  #isDiscarded = false;

  private constructor(state: TransactionState) {
    this.#state = state;
  }

  /** @internal */
  static begin(writer: TransactionWriter, onFailure: (error: unknown) => void): Transaction {
    return new Transaction({
      writer,
      onFailure,
      pending: new Set(),
      staged: new Set(),
      isSealed: false,
    });
  }

  /**
   * Whether anything was sent or staged through this object.
   * @internal
   */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  /** Sends one record. It resolves when the record is replicated, but readers see it only after the commit. */
  send<T extends string | Topic = string>(
    record: RecordFor<T>,
    options?: Pick<SendOptions, 'guard'>,
  ): Promise<Receipt> {
    return this.#write(options, () => this.#state.writer.send<T>(record, options));
  }

  /** Sends many records with one promise. Do not modify them until it settles. */
  sendBatch<Topics extends readonly (string | Topic)[] | [] = string[]>(
    records: { readonly [Index in keyof Topics]: RecordFor<Topics[Index]> },
    options?: Pick<SendOptions, 'guard'>,
  ): Promise<SentBatch> {
    return this.#write(options, () => this.#state.writer.sendBatch<Topics>(records, options));
  }

  /**
   * Commits a consumed record or batch, and everything before it in its partition, together with
   * this transaction. If another member has taken over the partition, the transaction aborts with
   * `STALE_GENERATION`. The consumer must not commit automatically.
   *
   * An abort does not rewind the consumer. {@link Consumer.transform} does that for you.
   */
  commitOffset(
    consumer: TransactionalConsumer,
    handled: ReadRecord | TypedRecord | ReadBatch,
  ): void {
    if (this.#state.isSealed || this.#isDiscarded) throw endedError();
    try {
      if (typeof consumer?.stageOffset !== 'function')
        throw invalidRequest('commitOffset: expected a consumer as the first argument');
      consumer.stageOffset(this, handled);
    } catch (caught) {
      this.#onFailure(caught);
      throw caught;
    }
  }

  /**
   * Acknowledges a queue's job if this transaction commits. If the worker has lost the job, the
   * transaction aborts, so its records are written at most once per job.
   *
   * After an abort, {@link QueueWorker.run} retries the job. In a loop, call `job.retry()`.
   */
  ack(job: JobControls): void {
    if (this.#state.isSealed || this.#isDiscarded) throw endedError();
    const send = stageAck(job);
    if (send !== undefined) return this.stage({ send });
    const error = invalidRequest('ack: expected a job that a queue worker delivered');
    this.#onFailure(error);
    throw error;
  }

  /** @internal */
  stage(changes: StagedChanges): void {
    this.#isUsed = true;
    this.#state.staged.add(changes);
  }

  /**
   * Returns another handle on this transaction, which keeps track of its own operations.
   * @internal
   */
  createPart(): Transaction {
    return new Transaction(this.#state);
  }

  /**
   * Refuses further operations through this object. A handler that has failed may still have branches
   * running, whose output would commit beside that of its retry.
   * @internal
   */
  discard(): void {
    this.#isDiscarded = true;
  }

  /**
   * Refuses further operations, sends the staged changes if `ref` is given, and waits until
   * everything has succeeded or failed. Returns the changes that were sent.
   * @internal
   */
  async seal(ref: TransactionRef | undefined): Promise<readonly StagedChanges[]> {
    this.#state.isSealed = true;
    if (ref === undefined) this.#state.staged.clear();
    else for (const changes of this.#state.staged) void this.#track(changes.send(ref));
    await Promise.all(this.#state.pending);
    return [...this.#state.staged];
  }

  /** Refuses the producer's other options: `atomic` would commit in a transaction of its own. */
  #write<Result>(
    options: Pick<SendOptions, 'guard'> | undefined,
    send: () => Promise<Result>,
  ): Promise<Result> {
    if (this.#state.isSealed || this.#isDiscarded) {
      const refused = Promise.reject(endedError());
      // Nothing is lost with the output of a failed attempt, so it need not end the process.
      if (this.#isDiscarded) refused.catch(() => undefined);
      return refused;
    }
    this.#isUsed = true;
    const error = options && findUnknownOption(options, { guard: true }, 'a send in a transaction');
    return this.#track(error ? Promise.reject(error) : send());
  }

  #onFailure(error: unknown): void {
    this.failures.push(error);
    this.#state.onFailure(error);
  }

  #track<Result>(operation: Promise<Result>): Promise<Result> {
    const settled: Promise<unknown> = operation.then(
      () => this.#state.pending.delete(settled),
      (error: unknown) => this.#onFailure(error),
    );
    this.#state.pending.add(settled);
    return operation;
  }
}

function endedError(): HighwaterError {
  return new HighwaterError(
    'INVALID_TRANSACTION_STATE',
    'the transaction has ended; use it only until its callback returns',
  );
}
