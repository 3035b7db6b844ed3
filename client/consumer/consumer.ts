/** The consumer's public API. `ConsumerPipeline` holds the components behind it. */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId, TopicPartition } from '../../proto/model/ids.ts';
import { leaderEpoch, offsetAfter } from '../../proto/model/offset.ts';
import { abortError, listenForAbort } from '../../proto/runtime/abort.ts';
import { CloseDeadline, type CloseOptions } from '../closing.ts';
import type { ClientContext } from '../context/client-context.ts';
import { rethrowAtCaller } from '../errors.ts';
import { callHandler, closeWithoutDeadlock } from '../handler-scope.ts';
import type { Transaction } from '../producer/transaction.ts';
import { ReadBatch, ReadRecord } from '../records/read-record.ts';
import type { ConsumerStats } from '../stats.ts';
import { RecordDecoder } from '../typed/record-decoder.ts';
import { type Topic, TypedRecord } from '../typed/topic.ts';
import { invalidRequest, preview, validateOffset, validateOptions } from '../validation.ts';
import { ConsumerIterators } from './consumer-iterators.ts';
import { type ConsumerOptions, consumerSettings } from './consumer-options.ts';
import { ConsumerPipeline } from './consumer-pipeline.ts';
import type { HandledUpTo } from './core/offset-tracker.ts';
import { type BatchHandler, type RecordHandler, type Run, runHandlers } from './handler-runner.ts';
import type { OwnedPartition } from './owned-partition.ts';
import type { Delivery } from './record-source.ts';
import type { BatchOptions, BatchRunOptions } from './run-options.ts';
import {
  isInDoubt,
  type TransformHandler,
  TransformLoop,
  type TransformOptions,
} from './transform.ts';

/**
 * A member of a consumer group. Created by {@link Client.consumer}.
 *
 * Either iterate it with `for await` and use {@link commit} or `autoCommit`, or call {@link run},
 * which can handle keys concurrently and commits automatically. Delivery is at least once.
 * Heartbeats are independent of the handler, so a slow handler does not cause a rebalance.
 */
export class Consumer<Item = ReadRecord> implements AsyncIterable<Item>, AsyncDisposable {
  readonly #context: ClientContext;
  readonly #pipeline: ConsumerPipeline;
  readonly #onClosed: () => void;
  readonly #signal: AbortSignal | undefined;
  readonly #iterators: ConsumerIterators;
  readonly #decoder: RecordDecoder<Item>;
  #run: Run | undefined;
  #transforming: Promise<void> | undefined;
  /**
   * Records still in the handlers of a failed run. They are redelivered, so must not be committed.
   */
  readonly #orphanedRecords = new WeakSet<object>();
  readonly #closeDeadline: CloseDeadline;
  #closing: Promise<void> | undefined;

  /** @internal */
  constructor(
    context: ClientContext,
    options: ConsumerOptions<string | Topic>,
    onClosed: () => void,
  ) {
    const settings = consumerSettings(options);
    this.#decoder = new RecordDecoder(options.topics ?? [], options.onInvalid);
    this.#context = context;
    this.#onClosed = onClosed;
    this.#closeDeadline = new CloseDeadline(context.runtime.clock, settings.closeTimeoutMs);
    this.#signal = settings.signal;
    this.#pipeline = new ConsumerPipeline(context, settings);
    this.#iterators = new ConsumerIterators(this.#pipeline.source, (delivery) =>
      this.#redeliver(delivery),
    );
    if (this.#signal !== undefined) listenForAbort(this.#signal, this.#onAbort);
    if (this.#signal?.aborted === true) this.#onAbort();
    else this.#pipeline.start();
  }

  /** This member's ID, as shown by `highwater group describe`. */
  get memberId(): string {
    return this.#pipeline.membership.memberId;
  }

  /** The partitions that this member owns, excluding those being revoked. */
  get assignment(): TopicPartition[] {
    const held = [...this.#pipeline.assignments.owned()];
    return held.filter((owned) => !owned.isClosed).map((owned) => owned.topicPartition);
  }

  /** Bytes fetched but not yet delivered. */
  get bufferedBytes(): number {
    return this.#pipeline.fetcher.buffer.bytes;
  }

  /** Returns the consumer's lag and state, without contacting a broker. */
  stats(): ConsumerStats {
    const { settings, membership, assignments, signal } = this.#pipeline;
    return {
      group: settings.group,
      isJoined: membership.isJoined && !signal.aborted,
      bufferedBytes: this.bufferedBytes,
      partitions: Array.from(assignments.owned(), ({ topicPartition, lag, tracker, isPaused }) => ({
        ...topicPartition,
        lag,
        inFlight: tracker.inFlight,
        isPaused,
      })),
    };
  }

  /**
   * Iterates the records. Requesting the next record marks the previous one as handled. Leaving the
   * loop does not, so the next loop receives that record again. Only one loop or run can be active.
   */
  [Symbol.asyncIterator](): AsyncIterator<Item> {
    const records = this.#iterators.records();
    const traced = this.#context.runtime.tracing?.processLoop(
      this.#pipeline.settings.group,
      records,
    );
    return this.#decoder.wrapIterator(traced ?? records);
  }

  /** Iterates whole batches, under the same rules as iterating records. */
  batches(): AsyncIterable<ReadBatch> {
    return { [Symbol.asyncIterator]: () => this.#iterators.batches() };
  }

  /**
   * Calls `handler` for every record, and commits handled records automatically. Resolves when the
   * consumer is closed.
   *
   * With the option `batch`, it gets lists of records, with the same order, retries, commits and
   * dead letters.
   * @throws The handler's error, unless the record went to a dead-letter topic.
   * @example
   * await consumer.run((records) => db.insertMany(records.map(({ value }) => value)), { batch: 500 });
   */
  async run<Batch extends number | BatchOptions | undefined = undefined>(
    handler: [Batch] extends [undefined] ? RecordHandler<Item> : BatchHandler<Item>,
    options: BatchRunOptions<Batch> = {},
  ): Promise<void> {
    if (typeof handler !== 'function')
      throw invalidRequest(
        `run ${preview(handler)}: expected a function, as in run(handleRecord) or run(handleRecords, { batch: 500 })`,
      );
    const handle =
      validateOptions(options, 'run').batch === undefined
        ? forOneRecord(this.#wrap(handler as RecordHandler<Item>))
        : this.#wrapBatches(handler as BatchHandler<Item>);
    const owner = {};
    const error = this.#iterators.claim(owner);
    if (error !== undefined) throw error;
    try {
      this.#run = runHandlers(this.#context, this.#pipeline, handle, options);
      await this.#run.ended;
    } finally {
      for (const record of this.#run?.inHandler() ?? []) this.#orphanedRecords.add(record);
      this.#run = undefined;
      this.#iterators.release(owner);
    }
  }

  /**
   * Processes records exactly once. Whatever `handler` sends through its transaction is committed
   * together with the offsets of the input. After a rebalance, timeout or outage, the transaction
   * aborts and `handler` gets its records again, so its other side effects can repeat. Resolves when
   * the consumer is closed.
   *
   * A failed attempt's output is never committed, and a dead letter commits with its record's offset.
   *
   * @throws `HANDLER_FAILED`, or the code of a Highwater error, if a record fails and there is no
   * `deadLetter`. It names the offset, and the handler's error is its cause. After `OUTCOME_UNKNOWN` the
   * consumer is closed, because only a new one can learn from the group where to continue.
   * @example
   * ```ts
   * await consumer.transform((record, tx) => {
   *   void tx.send({ topic: 'copies', key: record.key, value: record.value });
   * });
   * ```
   */
  async transform(handler: TransformHandler<Item>, options: TransformOptions = {}): Promise<void> {
    if (typeof handler !== 'function') throw invalidRequest('transform: expected a function');
    const owner = {};
    const error = this.#iterators.claim(owner);
    if (error !== undefined) throw error;
    const handle: TransformHandler = (raw, transaction) =>
      this.#wrap((record) => handler(record, transaction))(raw, this.#pipeline.signal);
    try {
      this.#transforming = new TransformLoop(this.#context, this.#pipeline, handle, options).run();
      await this.#transforming;
    } catch (caught) {
      if (isInDoubt(caught)) void this.close();
      throw caught;
    } finally {
      this.#transforming = undefined;
      this.#iterators.release(owner);
    }
  }

  /**
   * Implements {@link Transaction.commitOffset}.
   * @internal
   */
  stageOffset(transaction: Transaction, delivered: ReadRecord | TypedRecord | ReadBatch): void {
    if (this.#pipeline.isAutoCommitting())
      throw invalidRequest(
        'commitOffset cannot be used with autoCommit or run, which commit outside the transaction; use transform',
      );
    const { handled, owned, last, upTo } = this.#locate(delivered);
    // The seek ID also differs after a reassignment, when another member may have handled the record.
    if (ReadRecord.rangeOf(handled).seekId !== owned.seekId)
      throw notAssignedError(handled, { offset: last });
    const { seekId } = owned;
    this.#pipeline.committer.stage(transaction, owned, upTo);
    transaction.stage({
      send: () => Promise.resolve(),
      onCommitted: () => {
        if (owned.seekId === seekId) this.#skipCommitted(owned, upTo);
      },
    });
  }

  /**
   * Commits a record or batch and everything before it in its partition. Without an argument,
   * commits everything handled so far. Resolves once every in-sync replica has the commit.
   * Committed records are not redelivered, even if the loop exits while on them.
   *
   * In a concurrent `run`, or from a handler that started before a seek, earlier records may be
   * unfinished. The call then commits only the partition's handled records.
   *
   * @throws `STALE_GENERATION` if the partition now belongs to another member, which will receive
   * the record again, or if a loop received the record before a seek.
   */
  async commit(delivered?: ReadRecord | TypedRecord | ReadBatch): Promise<void> {
    await this.#commit(delivered).catch(rethrowAtCaller);
  }

  async #commit(delivered: ReadRecord | TypedRecord | ReadBatch | undefined): Promise<void> {
    if (delivered === undefined) return this.#pipeline.commitAll();
    const { handled, owned, last, upTo } = this.#locate(delivered);
    const isBeforeSeek = owned.isBeforeSeek(ReadRecord.rangeOf(handled).seekId, upTo.offset);
    if (this.#run !== undefined && (this.#run.isConcurrent || isBeforeSeek))
      return this.#pipeline.commitHandled([owned]);
    // A loop has no safe fallback: it may read ahead, so its tracker can include unhandled records.
    if (isBeforeSeek) throw beforeSeekError(handled, last);
    if (!owned.wasDelivered(upTo.offset)) throw notAssignedError(handled, { offset: last });
    this.#skipCommitted(owned, upTo);
    await this.#pipeline.committer.commit(owned, upTo);
  }

  /**
   * Stops fetching and delivering the given partitions, which stay assigned. Without an argument,
   * pauses all partitions, including those assigned later.
   * @throws `STALE_GENERATION` if this member does not own one of the partitions.
   */
  pause(partitions?: readonly TopicPartition[]): void {
    if (partitions === undefined) this.#pipeline.assignments.pauseNewPartitions(true);
    for (const owned of this.#select(partitions)) {
      owned.pause();
      this.#pipeline.assignments.stopFetching(owned);
    }
    this.#pipeline.requeue();
  }

  /**
   * Resumes the given partitions, or all of them. Partitions that are no longer owned are ignored.
   */
  resume(partitions?: readonly TopicPartition[]): void {
    const { assignments } = this.#pipeline;
    if (partitions === undefined) assignments.pauseNewPartitions(false);
    const held = partitions?.filter((target) => assignments.findByName(target) !== undefined);
    for (const owned of this.#select(held)) {
      if (!owned.isPaused || owned.isClosed) continue;
      owned.resume(this.#context.runtime.clock.now());
      assignments.startFetching(owned);
    }
    this.#pipeline.requeue();
  }

  /**
   * Continues a partition at another offset. Later commits follow from there, so they can move the
   * group backwards.
   * @throws `STALE_GENERATION` if this member does not own the partition, or it is being revoked.
   */
  seek(target: TopicPartition & { readonly offset: bigint }): void {
    const offset = validateOffset(target.offset);
    for (const owned of this.#select([target])) {
      if (owned.isClosed) throw notAssignedError(target);
      this.#pipeline.assignments.reposition(owned, () => owned.seek(offset));
    }
  }

  /**
   * Finishes pending and automatic commits, leaves the group and ends any loop or run. The wait is
   * limited by `closeTimeoutMs`.
   *
   * It waits for running handlers. Awaited inside one, it only starts the close, which ends after that
   * handler. It does not wait for the body of a `for await` loop, so let the loop finish its record first.
   */
  close(options: CloseOptions = {}): Promise<void> {
    this.#closeDeadline.limit(options);
    return closeWithoutDeadlock(
      this.#context.runtime.clock,
      (owner) => owner === this,
      () => (this.#closing ??= this.#close()),
    );
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Finds the owned partition of a delivered record or batch, and the position after it. */
  #locate(delivered: ReadRecord | TypedRecord | ReadBatch) {
    const handled = delivered instanceof TypedRecord ? delivered.raw : delivered;
    if (!(handled instanceof ReadRecord || handled instanceof ReadBatch))
      throw invalidRequest('commit: expected a record or batch delivered by this consumer');
    // Look up by ID, so that a record of a deleted topic is not committed to its replacement.
    const owned = this.#pipeline.assignments.findById(
      handled.topicId as TopicId,
      handled.partition,
    );
    if (this.#orphanedRecords.has(handled)) throw notAssignedError(handled);
    const last = validateOffset(handled instanceof ReadBatch ? handled.lastOffset : handled.offset);
    if (owned === undefined) throw notAssignedError(handled, { offset: last });
    const epoch = leaderEpoch(Math.max(0, Number(handled.leaderEpoch)));
    return { handled, owned, last, upTo: { offset: offsetAfter(last, 1), leaderEpoch: epoch } };
  }

  /** Keeps the records below a committed position from being delivered again. */
  #skipCommitted(owned: OwnedPartition, upTo: HandledUpTo): void {
    const { current } = this.#iterators;
    if (current?.owned === owned && current.offset < upTo.offset) this.#iterators.finishCurrent();
    if (upTo.offset > owned.next.offset && !owned.isClosed)
      this.#pipeline.assignments.reposition(owned, () => owned.continueAfter(upTo));
  }

  #wrap(handler: RecordHandler<Item>): RecordHandler {
    const decoding = this.#scoped(this.#decoder.wrapHandler(handler));
    const { tracing } = this.#context.runtime;
    if (tracing === undefined) return decoding;
    const { group } = this.#pipeline.settings;
    return (record, signal) => tracing.process(group, record, () => decoding(record, signal));
  }

  #wrapBatches(handler: BatchHandler<Item>): BatchHandler {
    const decoding = this.#scoped(this.#decoder.wrapBatchHandler(handler));
    const { tracing } = this.#context.runtime;
    if (tracing === undefined) return decoding;
    const { group } = this.#pipeline.settings;
    return (batch, signal) => tracing.processBatch(group, batch, () => decoding(batch, signal));
  }

  #scoped<Input>(handler: RecordHandler<Input>): RecordHandler<Input> {
    return (input, signal) => callHandler(this, () => handler(input, signal));
  }

  #redeliver({ owned, tracker, offset, first }: Delivery<ReadRecord | ReadBatch>): void {
    owned.abandon(tracker, offset);
    if (owned.isClosed || owned.tracker !== tracker || this.#closing !== undefined) return;
    const start = { offset: first, epoch: undefined };
    this.#pipeline.assignments.reposition(owned, () => owned.rewindTo(start));
  }

  #select(partitions: readonly TopicPartition[] | undefined): OwnedPartition[] {
    const { assignments } = this.#pipeline;
    if (partitions === undefined) return [...assignments.owned()];
    return partitions.map((target) => {
      const owned = assignments.findByName(target);
      if (owned !== undefined) return owned;
      throw notAssignedError(target);
    });
  }

  readonly #onAbort = (): void => {
    const signal = this.#signal;
    if (signal !== undefined) this.#pipeline.source.finish(abortError(signal));
    void this.close();
  };

  async #close(): Promise<void> {
    const { source, membership } = this.#pipeline;
    this.#signal?.removeEventListener('abort', this.#onAbort);
    source.finish();
    this.#pipeline.beginClose(this.#closeDeadline.atMs);
    await this.#closeDeadline.wait(this.#drain());
    if ((this.#run?.inHandler().length ?? 0) > 0)
      this.#context.log.warnUnfinishedClose(
        `A consumer of group "${this.#pipeline.settings.group}"`,
      );
    await membership.leave(this.#closeDeadline.atMs);
    this.#pipeline.close();
    await this.#run?.ended.catch(() => undefined);
    this.#onClosed();
  }

  async #drain(): Promise<void> {
    await (this.#transforming?.catch(() => undefined) ?? this.#run?.stop());
    if (this.#pipeline.isAutoCommitting()) await this.#pipeline.commitInBackground();
    const { assignments, committer } = this.#pipeline;
    await Promise.all(Array.from(assignments.owned(), (owned) => committer.flush(owned.key)));
  }
}

function forOneRecord(handler: RecordHandler): BatchHandler {
  return (records, signal) => handler(records[0] as ReadRecord, signal);
}

function notAssignedError(
  { topic, partition }: TopicPartition,
  details: { readonly offset?: number } = {},
): HighwaterError {
  return new HighwaterError(
    'STALE_GENERATION',
    `partition ${topic}/${partition} is not assigned to this consumer`,
    {
      details: { topic, partition, ...details },
    },
  );
}

function beforeSeekError({ topic, partition }: TopicPartition, offset: number): HighwaterError {
  const text = `cannot commit offset ${offset} of ${topic}/${partition}: it was delivered before a seek`;
  return new HighwaterError('STALE_GENERATION', text, { details: { topic, partition, offset } });
}
