/**
 * The producer's public API, and the wiring of its pipeline. `RecordAccumulator` appends records to
 * batches, each `PartitionProducer` queues them, and `Sender` delivers them to the leaders.
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import type { Acks } from '../../proto/model/acks.ts';
import type { LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { abortError, throwIfAborted } from '../../proto/runtime/abort.ts';
import { endOfTick } from '../../proto/runtime/tick.ts';
import { CloseDeadline, type CloseOptions } from '../closing.ts';
import type { ClientContext } from '../context/client-context.ts';
import { rethrowAtCaller } from '../errors.ts';
import { resolveGuard } from '../lock/lock.ts';
import {
  copyValidRecord,
  estimateRecordBytes,
  findRecordError,
  maySpanPartitions,
  type ProducerRecord,
} from '../records/producer-record.ts';
import { Session } from '../session.ts';
import type { Tracing } from '../tracing.ts';
import { isPending } from '../typed/maybe-async.ts';
import { encodeRecord, type RecordFor, type Topic, topicNameOf } from '../typed/topic.ts';
import { invalidRequest, validateList, validateOffset, validateOptions } from '../validation.ts';
import { raceAbort, type StartedWork } from '../waiting.ts';
import {
  deferReceipt,
  failReceipt,
  type GroupWaiter,
  SendBatchWaiter,
  type SentBatch,
} from './batch-waiters.ts';
import { BulkWriter } from './bulk-writer.ts';
import {
  awaitStoredLevel,
  type BarrierResult,
  type DurabilityOptions,
  type DurabilityTarget,
  runBarrier,
} from './durability.ts';
import { EncodingQueue } from './encoding-queue.ts';
import type { PartitionHost, PartitionProducer } from './partition-producer.ts';
import { ProducerIdManager, type ProducerIdSource } from './producer-id-manager.ts';
import {
  type ProducerOptions,
  type ProducerRetry,
  type ProducerSettings,
  producerIdDelayThresholdMs,
  producerSettings,
  resolveAcks,
  type SendBatchOptions,
  type SendOptions,
  sweepIntervalMs,
} from './producer-options.ts';
import type { Receipt } from './receipt.ts';
import { RecordAccumulator } from './record-accumulator.ts';
import { Sender } from './sender.ts';
import { ProducerTopics } from './topic-partitioner.ts';
import type { Transaction } from './transaction.ts';
import { TransactionManager } from './transaction-manager.ts';

/**
 * Writes records. Created by {@link Client.producer}.
 *
 * An idle producer sends immediately, and batches automatically under load. Retries preserve order
 * and never duplicate a record. Awaiting {@link send} provides backpressure.
 */
export class Producer implements AsyncDisposable {
  readonly #context: ClientContext;
  readonly #settings: ProducerSettings;
  readonly #accumulator: RecordAccumulator;
  readonly #encoding: EncodingQueue;
  readonly #sender: Sender;
  readonly #producerIds: ProducerIdSource;
  readonly #options: ProducerOptions;
  readonly #stopWatching: () => void;
  readonly #onClosed: () => void;
  readonly #tracing: Tracing | undefined;
  #transactions: TransactionManager | undefined;
  /** Separate, so that an atomic batch sent from a transaction's callback does not wait for it. */
  #atomicBatches: TransactionManager | undefined;
  /** Tells any code that a transaction's callback has started which transaction it is running in. */
  readonly #callbackScope = new AsyncLocalStorage<Transaction>();
  /** The transaction whose callback is running. */
  #inCallback: Transaction | undefined;
  /** Set once the producer accepts no more records. */
  #closeReason: HighwaterError | undefined;
  readonly #closeDeadline: CloseDeadline;
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(
    context: ClientContext,
    options: ProducerOptions,
    onClosed: () => void,
    tracing?: Tracing,
    producerIds: ProducerIdSource = new ProducerIdManager(context),
  ) {
    const { runtime, metadata } = context;
    const settings = producerSettings(options);
    this.#context = context;
    this.#settings = settings;
    this.#onClosed = onClosed;
    this.#closeDeadline = new CloseDeadline(context.runtime.clock, settings.closeTimeoutMs);
    this.#tracing = tracing;
    this.#producerIds = producerIds;
    this.#options = options;
    this.#sender = new Sender(context, settings, {
      expireBacklog: (nowMs) => this.#accumulator.expireBacklog(nowMs),
      onDrained: () => this.#accumulator.pool.clear(),
      onPartitionRemoved: () => this.#producerIds.retire(),
    });
    const topics: ProducerTopics = new ProducerTopics(metadata, {
      host: this.#createPartitionHost(options, (partition) => topics.onBatchSent(partition)),
      random: runtime.random,
      partitioner: options.partitioner,
      canReach: (leader) => this.#sender.canReach(leader),
      onAdded: (partition) => this.#sender.add(partition),
    });
    this.#accumulator = new RecordAccumulator(context, settings, topics, this.#sender);
    this.#encoding = new EncodingQueue(context, settings, this.#accumulator);
    this.#stopWatching = metadata.onChange(() => {
      topics.refresh();
      this.#sender.refresh();
    });
    this.#sender
      .loadCodec()
      .catch((caught: unknown) => this.#shutDown(HighwaterError.from(caught)));
  }

  /** Bytes of memory held by unacknowledged batches. */
  get bufferedBytes(): number {
    return (
      this.#accumulator.bytesHeld +
      (this.#transactions?.bufferedBytes ?? 0) +
      (this.#atomicBatches?.bufferedBytes ?? 0)
    );
  }

  /**
   * Sends one record, and resolves when it is acknowledged at the requested level.
   * @throws A {@link HighwaterError} whose `outcome` says whether the record may have been written.
   */
  send<T extends string | Topic = string>(
    record: RecordFor<T>,
    options?: SendOptions,
  ): Promise<Receipt> {
    try {
      this.#checkAccepting();
      const encoded = encodeRecord(record, this.#context.log);
      if (!isPending(encoded) && !this.#encoding.isBlocked(encoded))
        return this.#traceSend(encoded, options);
      // The options are checked now, and not only after the codec.
      resolveAcks(options, this.#settings.acks, 'send');
      return this.#afterEncoding(topicNameOf(record.topic), encoded, options?.signal, (ready) =>
        this.#traceSend(ready, options),
      );
    } catch (caught) {
      return Promise.reject(HighwaterError.from(caught));
    }
  }

  #afterEncoding<Result>(
    topic: string,
    record: ProducerRecord | Promise<ProducerRecord>,
    signal: AbortSignal | undefined,
    append: (record: ProducerRecord) => Result | Promise<Result>,
  ): Promise<Result> {
    const records = isPending(record)
      ? record.then((encoded) => [encoded])
      : Promise.resolve([copyValidRecord(record)]);
    const bytes = isPending(record) ? undefined : estimateRecordBytes(record);
    return this.#encoding.add({ topics: [topic], bytes, records, signal }, ([encoded]) =>
      append(encoded as ProducerRecord),
    );
  }

  #traceSend(record: ProducerRecord, options: SendOptions | undefined): Promise<Receipt> {
    if (this.#tracing === undefined) return this.#send(record, options);
    return this.#tracing.send(record, (traced) => this.#send(traced, options));
  }

  #send(record: ProducerRecord, options: SendOptions | undefined): Promise<Receipt> {
    const signal = options?.signal;
    const deferred = deferReceipt();
    let started: StartedWork | undefined;
    try {
      this.#validate(record, signal);
      const acks = resolveAcks(options, this.#settings.acks, 'send');
      const guard = resolveGuard(options?.guard);
      const result = this.#accumulator.tryAppend(record, acks, guard);
      if (typeof result === 'string') {
        this.#accumulator.defer(
          {
            acks,
            guard,
            validate: () => (signal?.aborted === true ? abortError(signal) : undefined),
            onAppended: ({ open, index }) => {
              started = open.batch;
              open.addWaiter(index, deferred);
            },
            onFailed: (error) => failReceipt(deferred.resolve, error),
          },
          record,
          result,
        );
      } else {
        started = result.open.batch;
        result.open.addWaiter(result.index, deferred);
      }
    } catch (caught) {
      return Promise.reject(HighwaterError.from(caught));
    }
    if (signal === undefined) return deferred.promise;
    return raceAbort(deferred.promise, signal, () => started);
  }

  /**
   * Sends many records with one promise, which rejects if any of them fails. A large list is
   * processed over several event-loop ticks, and later sends do not overtake it. Do not modify the
   * records or their buffers until the promise settles. Typed records are all encoded first, so one
   * that does not match its schema fails the call before anything is sent.
   */
  async sendBatch<Topics extends readonly (string | Topic)[] | [] = string[]>(
    records: { readonly [Index in keyof Topics]: RecordFor<Topics[Index]> },
    options: SendBatchOptions = {},
  ): Promise<SentBatch> {
    this.#checkAccepting();
    validateList(records, 'sendBatch');
    const encoded = records.map((record) => encodeRecord(record, this.#context.log));
    const send = (all: readonly ProducerRecord[]): Promise<SentBatch> =>
      this.#tracing?.sendBatch(all, (traced) => this.#sendBatch(traced, options)) ??
      this.#sendBatch(all, options);
    if (!encoded.some((record) => isPending(record) || this.#encoding.isBlocked(record)))
      return send(encoded as ProducerRecord[]).catch(rethrowAtCaller);
    const { signal } = validateOptions(options, 'sendBatch');
    const topics = [...new Set(records.map((record) => topicNameOf(record?.topic)))];
    const all = Promise.all(encoded.map((record) => Promise.resolve(record)));
    return this.#encoding.add({ topics, records: all, signal }, send).catch(rethrowAtCaller);
  }

  #sendBatch(records: readonly ProducerRecord[], options: SendBatchOptions): Promise<SentBatch> {
    const acks = resolveAcks(options, this.#settings.acks, 'sendBatch');
    const guard = resolveGuard(options.guard);
    const group = new SendBatchWaiter(records.length);
    const { signal, expectedOffset } = options;
    const expected = expectedOffset === undefined ? undefined : validateOffset(expectedOffset);
    if (expected !== undefined && records.length === 0)
      throw invalidRequest(
        'expectedOffset requires at least one record, to identify the partition',
      );
    if (expected !== undefined && acks === 'none')
      throw invalidRequest(
        'expectedOffset cannot be used with acks none, because a mismatch would not be reported',
      );
    const isAtomic = options.atomic === true || expected !== undefined;
    if (isAtomic) for (const record of records) this.#validate(record, signal);
    if (isAtomic && expected === undefined && maySpanPartitions(records))
      return this.#sendAcrossPartitions(records, { ...options, acks });
    let started: StartedWork | undefined;
    this.#accumulator.appendAll({
      records,
      acks,
      guard,
      atomic: isAtomic ? { expectedOffset: expected } : undefined,
      validate: (record) =>
        signal?.aborted === true
          ? abortError(signal)
          : (group.timeoutError ?? findRecordError(record)),
      onAppended: ({ open, index }) => {
        started ??= open.batch;
        open.addGroupWaiter(index, group);
      },
      onFailed: (error, count) => group.onFailed(error, count),
    });
    if (signal === undefined) return group.promise;
    return raceAbort(group.promise, signal, () => started);
  }

  #sendAcrossPartitions(
    records: readonly ProducerRecord[],
    { acks, guard, signal }: SendOptions,
  ): Promise<SentBatch> {
    if (acks !== 'all')
      throw invalidRequest(`an atomic batch across partitions needs acks "all", not "${acks}"`);
    this.#atomicBatches ??= this.#createTransactionManager(undefined, undefined);
    let started: StartedWork | undefined;
    const sent = this.#atomicBatches.run((transaction) => {
      throwIfAborted(signal);
      started = { lastError: undefined };
      return transaction.sendBatch(records, guard && { guard });
    });
    return signal === undefined ? sent : raceAbort(sent, signal, () => started);
  }

  /**
   * Runs `body` in a transaction: its records and offsets take effect together or not at all. The
   * transaction commits when `body` returns, and aborts if `body` throws or one of its writes fails.
   * Its writes always use `acks: 'all'`.
   *
   * A producer runs one transaction at a time and queues the others, so one that `body` starts on the
   * same producer is refused. Calls of {@link send} on the producer itself are never part of a transaction.
   *
   * @returns The result of `body`, once the commit is final.
   * @throws `OUTCOME_UNKNOWN` with the outcome `maybe-written` if the commit got no definite response.
   * After any other error, including one from `body`, the transaction has no effect. After
   * `PRODUCER_FENCED`, another producer owns the transactional ID and this one should be closed.
   * @example
   * ```ts
   * await producer.transaction(async (tx) => {
   *   await tx.send({ topic: 'debits', key: 'alice', value: '10' });
   *   await tx.send({ topic: 'credits', key: 'bob', value: '10' });
   * });
   * ```
   */
  async transaction<Result>(
    body: (transaction: Transaction) => Result | Promise<Result>,
  ): Promise<Result> {
    if (typeof body !== 'function')
      throw invalidRequest(
        'transaction: expected a function, as in transaction(async (tx) => { await tx.send(record); })',
      );
    this.checkOutsideTransaction(
      'transaction()',
      "pass on the callback's tx, or use a second producer",
    );
    return this.runTransaction(async (transaction) => {
      this.#inCallback = transaction;
      try {
        return await this.#callbackScope.run(transaction, body, transaction);
      } finally {
        this.#inCallback = undefined;
      }
    });
  }

  /**
   * Refuses a call that waits for this producer's transaction, if that transaction's callback made it.
   * @internal
   */
  checkOutsideTransaction(call: string, fix: string): void {
    if (this.#inCallback === undefined || this.#callbackScope.getStore() !== this.#inCallback)
      return;
    throw new HighwaterError(
      'INVALID_TRANSACTION_STATE',
      `${call} was called inside a transaction, and would wait for that transaction to end; ${fix}`,
    );
  }

  /**
   * Runs a transaction whose callback cannot reach this producer.
   * @internal
   */
  async runTransaction<Result>(
    body: (transaction: Transaction) => Result | Promise<Result>,
  ): Promise<Result> {
    this.#context.runtime.checkTimers?.();
    if (this.#closeReason !== undefined) throw this.#closeReason;
    this.#transactions ??= this.#createTransactionManager(
      this.#options.transactionalId,
      this.#tracing,
    );
    return this.#transactions.run(body).catch(rethrowAtCaller);
  }

  #createTransactionManager(
    transactionalId: string | undefined,
    tracing: Tracing | undefined,
  ): TransactionManager {
    const { transactionTimeoutMs, deliveryTimeoutMs } = this.#settings;
    const options: ProducerOptions = {
      ...this.#options,
      acks: 'all',
      idempotent: true,
      // Readers wait for their session's writes, so one inside the callback would wait forever.
      session: new Session(),
      deliveryTimeoutMs: Math.min(deliveryTimeoutMs, transactionTimeoutMs),
    };
    return new TransactionManager(this.#context, {
      transactionalId,
      transactionTimeoutMs,
      deliveryTimeoutMs,
      session: this.#options.session ?? this.#context.session,
      createWriter: (ids) => new Producer(this.#context, options, () => undefined, tracing, ids),
    });
  }

  /** Creates a {@link BulkWriter}, which streams many records without a promise for each. */
  writer(options: Pick<SendOptions, 'acks' | 'guard'> = {}): BulkWriter {
    const acks = resolveAcks(options, this.#settings.acks, 'writer');
    const append = (record: ProducerRecord, group: GroupWaiter): Promise<void> | undefined =>
      this.#appendForGroup(
        this.#tracing?.propagate(record) ?? record,
        acks,
        group,
        resolveGuard(options.guard),
      );
    return new BulkWriter({
      clock: this.#context.runtime.clock,
      log: this.#context.log,
      append: (topic, record, group) => {
        this.#checkAccepting();
        if (!isPending(record) && !this.#encoding.isBlocked(record)) return append(record, group);
        this.#afterEncoding(topic, record, undefined, (ready) => append(ready, group)).catch(
          (caught: unknown) => group.onFailed(HighwaterError.from(caught), 1),
        );
        return this.#encoding.hasCapacity ? undefined : this.ready();
      },
      flush: () => this.flush(),
    });
  }

  /**
   * Resolves when the buffer can take another record. Use it for backpressure if you do not await
   * `send`.
   */
  ready(): Promise<void> {
    return this.#encoding.awaitCapacity();
  }

  /**
   * Resolves when all earlier sends have succeeded or failed.
   * @param options - `signal` cancels the wait, but not the sends.
   */
  async flush(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    const { signal } = validateOptions(options, 'flush');
    await (signal === undefined ? this.#flush() : raceAbort(this.#flush(), signal));
  }

  async #flush(): Promise<void> {
    if (!this.#encoding.isEmpty) await this.#encoding.flush();
    await Promise.all([this.#accumulator.flush(), this.#atomicBatches?.flush()]);
  }

  /**
   * Flushes, then waits until all acknowledged records reach an acknowledgement level or a number
   * of replicas.
   * @returns One result per written partition. Check `isReached`, which is false after a timeout.
   * @throws `ACK_TIMEOUT` if the flush times out, or `LEADERSHIP_LOST` if a new leader lacks
   * acknowledged records.
   */
  barrier(wanted: DurabilityTarget & DurabilityOptions): Promise<readonly BarrierResult[]> {
    const host = { flush: () => this.#flush(), sender: this.#sender };
    return runBarrier(this.#context, host, wanted).catch(rethrowAtCaller);
  }

  /**
   * Waits for pending sends, then fails the rest with `CLOSED`. The `outcome` of each error says
   * whether that record may have been written.
   */
  close(options: CloseOptions = {}): Promise<void> {
    this.checkOutsideTransaction('close()', 'close the producer after transaction() has resolved');
    this.#closeDeadline.limit(options);
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #close(): Promise<void> {
    const closed = new HighwaterError('CLOSED', 'the producer is closed');
    this.#closeReason ??= closed;
    const flushed = Promise.all([this.flush(), this.#transactions?.flush()]);
    await this.#closeDeadline.wait(flushed.then(() => this.#sender.finish()));
    this.#shutDown(closed);
    // Lets the failed sends reject before this call resolves.
    await endOfTick(this.#context.runtime.clock);
    this.#onClosed();
  }

  #shutDown(error: HighwaterError): void {
    this.#closeReason ??= error;
    this.#stopWatching();
    this.#producerIds.close();
    this.#transactions?.close(error);
    this.#atomicBatches?.close(error);
    this.#encoding.close(error);
    this.#accumulator.close(error);
    this.#sender.close(error);
  }

  /** Appends a bulk writer's record. Returns a promise if the next one must wait for memory. */
  #appendForGroup(
    record: ProducerRecord,
    acks: Acks,
    group: GroupWaiter,
    guard: LockGuard | undefined,
  ): Promise<void> | undefined {
    this.#validate(record, undefined);
    const result = this.#accumulator.tryAppend(record, acks, guard);
    if (typeof result !== 'string') {
      result.open.addGroupWaiter(result.index, group);
      return undefined;
    }
    this.#accumulator.defer(
      {
        acks,
        guard,
        validate: () => undefined,
        onAppended: ({ open, index }) => open.addGroupWaiter(index, group),
        onFailed: (error) => group.onFailed(error, 1),
      },
      record,
      result,
    );
    return this.#accumulator.hasCapacity ? undefined : this.#accumulator.awaitCapacity();
  }

  /** Checked only when a send is called, so one that is waiting for its codec is still written during a close. */
  #checkAccepting(): void {
    this.#context.runtime.checkTimers?.();
    if (this.#closeReason !== undefined) throw this.#closeReason;
    this.#encoding.checkRoom();
  }

  #validate(record: ProducerRecord, signal: AbortSignal | undefined): void {
    if (signal?.aborted === true) throw abortError(signal);
    const error = findRecordError(record);
    if (error !== undefined) throw error;
  }

  #createPartitionHost(
    options: ProducerOptions,
    onBatchSent: (partition: PartitionProducer) => void,
  ): PartitionHost {
    const { runtime, session, counters, log } = this.#context;
    const notifyRetry = createRetryNotifier(this.#context, options);
    return {
      clock: runtime.clock,
      random: runtime.random,
      counters,
      session: options.session ?? session,
      isIdempotent: this.#settings.idempotent,
      graceMs: sweepIntervalMs(this.#settings),
      storedLevel: (position, wanted, options) =>
        awaitStoredLevel(this.#context, position, wanted, options),
      onBatchSent,
      recycleBuffer: (buffer) => this.#accumulator.pool.recycle(buffer),
      onBytesChanged: (difference) => this.#accumulator.onBytesChanged(difference),
      batchesStartedSince: (batch) => this.#accumulator.batchesStartedSince(batch),
      onBatchComplete: (batch) => this.#accumulator.onBatchComplete(batch),
      onRetry: ({ topic, partition }, error) => {
        this.#sender.connectToSuccessor(error);
        log.debug('Retrying a send', { topic: topic.name, partition, err: error });
        notifyRetry?.({ topic: topic.name, partition, error });
      },
      requestProducerId: (partition) => this.#producerIds.provide(partition),
      isProducerIdLate: () =>
        this.#producerIds.waitedMs >= producerIdDelayThresholdMs(this.#settings),
    };
  }
}

/**
 * Wraps `onRetry` so that its errors can neither fail a send nor crash the process during a
 * failover. Warns only once, because it is called for every partition.
 */
function createRetryNotifier(
  { runtime: { clock }, log }: ClientContext,
  { onRetry }: ProducerOptions,
): ((retry: ProducerRetry) => void) | undefined {
  if (onRetry === undefined) return undefined;
  let hasWarned = false;
  const notify = async (retry: ProducerRetry): Promise<void> => {
    try {
      await onRetry(retry);
    } catch (caught) {
      if (hasWarned) return;
      hasWarned = true;
      const detail = caught instanceof Error ? (caught.stack ?? '') : '';
      const code = 'HIGHWATER_ON_RETRY_FAILED';
      log.warn(code, `The producer's onRetry callback failed: ${String(caught)}`, { detail });
    }
  };
  // Deferred, because the callback may call back into the producer.
  return (retry) => clock.soon(() => void notify(retry));
}
