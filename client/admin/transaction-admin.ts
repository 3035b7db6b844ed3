import {
  type TransactionDescription,
  transactionService,
} from '../../proto/generated/highwater/v1/transaction.ts';
import { partitionNumber, type TopicPartition } from '../../proto/model/ids.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { CoordinatorClient } from '../context/coordinator-client.ts';
import { transactionCoordinatorClient } from '../producer/transaction-manager.ts';
import { invalidRequest, validateOptions, withDurations } from '../validation.ts';

/** A transactional ID and its current or last transaction. */
export interface TransactionSummary {
  /** The ID that the producer was given, or a generated one. */
  readonly transactionalId: string;
  /**
   * `empty` before the producer's first transaction. With `committing` and `aborting` the outcome is
   * final, but has not reached every partition yet.
   */
  readonly state:
    | 'empty'
    | 'open'
    | 'committing'
    | 'aborting'
    | 'committed'
    | 'aborted'
    | 'unknown';
  /** The producer ID in the headers of its batches. */
  readonly producerId: number;
  /** The producer's current epoch. */
  readonly producerEpoch: number;
  /** How long a transaction may stay open, in milliseconds. */
  readonly timeoutMs: number;
  /** When the unfinished transaction began, in milliseconds since the Unix epoch. */
  readonly startedAtMs: number | undefined;
}

/** A transaction with its participants, which are listed only until it has finished. */
export interface TransactionInfo extends TransactionSummary {
  /** The partitions that it writes to. */
  readonly partitions: readonly TopicPartition[];
  /** The groups whose offsets it commits. */
  readonly groups: readonly string[];
}

/** Selects the IDs for {@link TransactionAdmin.list}. A cluster can have millions of idle ones. */
export interface ListTransactionsOptions extends RequestOptions {
  /** Lists only the IDs whose transaction is open, committing or aborting. */
  readonly unfinished?: boolean;
  /** Lists only the IDs that contain this text, in any case. */
  readonly contains?: string;
  /** Lists only this many IDs, the first by name. */
  readonly limit?: number;
}

const defaultTimeoutMs = 30_000;

/** Transaction administration, available as `client.transactions`. */
export class TransactionAdmin {
  readonly #context: ClientContext;

  /** @internal */
  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Lists the transactional IDs, sorted by name. The timeout applies to each request. */
  async list(options: ListTransactionsOptions = {}): Promise<TransactionSummary[]> {
    const { unfinished = false, contains = '', limit } = validateOptions(options, 'options');
    if (typeof unfinished !== 'boolean') throw invalidRequest('unfinished: expected a boolean');
    if (typeof contains !== 'string') throw invalidRequest('contains: expected a string');
    if (limit !== undefined && !(Number.isInteger(limit) && limit > 0 && limit < 2 ** 32))
      throw invalidRequest(`limit ${String(limit)}: expected a positive integer`);
    const first = await this.#listPartition(0, options);
    const others = await Promise.all(
      Array.from({ length: first.partitionCount - 1 }, (_, index) =>
        this.#listPartition(index + 1, options),
      ),
    );
    return [first, ...others]
      .flatMap(({ found }) => found)
      .sort((a, b) => (a.transactionalId < b.transactionalId ? -1 : 1))
      .slice(0, limit);
  }

  /**
   * Describes the current or last transaction of a transactional ID.
   *
   * @throws `UNKNOWN_TRANSACTIONAL_ID` if the ID was never used or has expired.
   */
  describe(transactionalId: string, options: RequestOptions = {}): Promise<TransactionInfo> {
    return this.#withCoordinator(transactionalId, options, async (coordinator, timeoutMs) => {
      const found = await coordinator.call(
        transactionService.describeTransaction,
        { transactionalId },
        timeoutMs,
      );
      return { ...toSummary(found), partitions: found.partitions, groups: found.groups };
    });
  }

  /**
   * Aborts the open transaction without waiting for its timeout. Its producer gets
   * `TRANSACTION_ABORTED` and can begin another. Succeeds if the transaction is already aborted.
   *
   * @throws `INVALID_TRANSACTION_STATE` if the transaction has committed, or there was none.
   */
  abort(transactionalId: string, options: RequestOptions = {}): Promise<void> {
    return this.#withCoordinator(transactionalId, options, async (coordinator, timeoutMs) => {
      const { number } = await coordinator.call(
        transactionService.describeTransaction,
        { transactionalId },
        timeoutMs,
      );
      await coordinator.call(
        transactionService.abortTransaction,
        { transactionalId, number },
        timeoutMs,
      );
    });
  }

  async #listPartition(index: number, options: ListTransactionsOptions) {
    const { unfinished: isUnfinishedOnly, contains, limit, ...requestOptions } = options;
    const request = { partition: partitionNumber(index), isUnfinishedOnly, contains, limit };
    const found: TransactionSummary[] = [];
    for (let after = ''; ;) {
      const { transactions, hasMore, partitionCount } = await this.#context.calls.call(
        transactionService.listTransactions,
        { ...request, after },
        requestOptions,
      );
      found.push(...transactions.map(toSummary));
      if (!hasMore || found.length >= (limit ?? Infinity)) return { found, partitionCount };
      after = transactions.at(-1)?.transactionalId ?? after;
    }
  }

  async #withCoordinator<Result>(
    transactionalId: string,
    options: RequestOptions,
    run: (coordinator: CoordinatorClient, timeoutMs: number) => Promise<Result>,
  ): Promise<Result> {
    if (typeof transactionalId !== 'string')
      throw invalidRequest('transactionalId: expected a string');
    const { signal = new AbortController().signal, timeoutMs = defaultTimeoutMs } = withDurations(
      validateOptions(options, 'options'),
    );
    const coordinator = transactionCoordinatorClient(this.#context, transactionalId, signal);
    try {
      return await run(coordinator, timeoutMs);
    } finally {
      coordinator.close();
    }
  }
}

function toSummary({
  transactionalId,
  state,
  producerId,
  producerEpoch,
  timeoutMs,
  startedAtMs,
}: TransactionDescription): TransactionSummary {
  return {
    transactionalId,
    state: state === 'unspecified' ? 'unknown' : state,
    producerId,
    producerEpoch,
    timeoutMs,
    startedAtMs,
  };
}
