/**
 * The reader's public API: resolves each partition's range, then iterates what `Fetcher` buffers.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import type { RecordCursor } from '../../proto/records/record-cursor.ts';
import { abortError, listenForAbort } from '../../proto/runtime/abort.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { withDistance } from '../connection/distance.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { OffsetLevel } from '../context/list-offsets-batcher.ts';
import { awaitTopic, topicLookupTimeoutMs } from '../context/topic-lookup.ts';
import { rethrowAtCaller } from '../errors.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { nextRecord, ReadBatch, type ReadRecord } from '../records/read-record.ts';
import type { Session } from '../session.ts';
import { RecordDecoder } from '../typed/record-decoder.ts';
import { type Topic, topicNameOf } from '../typed/topic.ts';
import { invalidRequest } from '../validation.ts';
import { interruptible } from '../waiting.ts';
import type { ReadFrom } from './core/replica-choice.ts';
import { EventLoopGuard } from './event-loop-guard.ts';
import type { FetchedChunk } from './fetch-buffer.ts';
import { Fetcher } from './fetcher.ts';
import {
  hasEnd,
  readsToLogEnd,
  resolveRange,
  resolveStart,
  retryIfUnbounded,
  selectPartitions,
} from './offset-resolver.ts';
import { PartitionCursor, type ReadPosition } from './partition-cursor.ts';
import { findMissingReplicaError } from './read-errors.ts';
import { type ReaderOptions, type ReadStart, readerSettings } from './reader-options.ts';

/**
 * How long fetching waits for the ranges of all partitions. In a healthy cluster, writes made by
 * the loop body therefore cannot shift another partition's start or end.
 */
const resolveAllTimeoutMs = 1_000;
const unresolvedPosition: ReadPosition = { offset: offset(0), epoch: undefined };

/**
 * Reads a topic without a consumer group. Created by {@link Client.reader}.
 *
 * A reader can be iterated once, and starts fetching when the loop begins. Prefetching is limited,
 * so a slow loop applies backpressure to the brokers.
 *
 * @example
 * for await (const record of client.reader({ topic: 'orders', follow: false })) {
 *   console.log(record.offset, record.text());
 * }
 */
export class Reader<Item = ReadRecord> implements AsyncIterable<Item>, AsyncDisposable {
  readonly #context: ClientContext;
  readonly #options: ReaderOptions;
  readonly #decoder: RecordDecoder<Item>;
  readonly #readFrom: ReadFrom;
  readonly #session: Session;
  readonly #fetcher: Fetcher;
  readonly #guard: EventLoopGuard;
  readonly #stop = new AbortController();
  readonly #onClosed: () => void;
  #starting: Promise<void> | undefined;
  readonly #cursors: PartitionCursor[] = [];
  /** Partitions that have not been consumed up to their high watermark. */
  readonly #behind = new Set<PartitionCursor>();
  /** Start timestamps of the partitions that have not delivered their first record yet. */
  readonly #sinceMs = new Map<PartitionCursor, number>();
  #partitionCount = 0;
  #stopWatching: () => void = () => undefined;
  readonly #catchUp = new CatchUpWaiters();
  #isIterating = false;
  #isClosed = false;

  /** @internal */
  constructor(
    context: ClientContext,
    options: ReaderOptions<string | Topic>,
    onClosed: () => void,
  ) {
    const { readFrom, level, isolation, onOutOfRange, maxPrefetchBytes } = readerSettings(options);
    this.#context = context;
    this.#options = { ...options, topic: topicNameOf(options.topic) };
    this.#decoder = new RecordDecoder([options.topic], options.onInvalid);
    this.#readFrom = readFrom;
    this.#onClosed = onClosed;
    this.#session = options.session ?? context.session;
    this.#guard = new EventLoopGuard(context.runtime.clock);
    this.#fetcher = new Fetcher({
      context,
      session: this.#session,
      readFrom,
      rack: options.rack,
      // The lookup of the log end is linearizable, and the fetch waits for that end.
      level: level === 'linearizable' && readsToLogEnd(options) ? 'leader' : level,
      isolation,
      maxPrefetchBytes,
      ...(onOutOfRange === 'fail'
        ? {}
        : { resetPosition: (cursor: PartitionCursor) => this.#resolveReset(cursor, onOutOfRange) }),
    });
    if (options.signal !== undefined) listenForAbort(options.signal, this.#onAbort);
    if (options.signal?.aborted === true) this.#onAbort();
  }

  /** Bytes received and not yet consumed. */
  get bufferedBytes(): number {
    return this.#fetcher.buffer.bytes;
  }

  /** True while every partition has been consumed up to its last reported high watermark. */
  get isCaughtUp(): boolean {
    return this.#cursors.length > 0 && this.#behind.size === 0;
  }

  /** The unfinished partitions that currently have no leader, which explains a stalled read. */
  get leaderlessPartitions(): readonly number[] {
    const { topic, partition: only } = this.#options;
    const done = new Set(
      this.#cursors.filter(({ isDone }) => isDone).map(({ partition }) => partition),
    );
    return (this.#context.metadata.view.topicsByName.get(topic)?.partitions ?? [])
      .filter(({ leader, partition }) => leader === undefined && !done.has(partition))
      .map(({ partition }) => partition)
      .filter((partition) => only === undefined || partition === only);
  }

  /**
   * Resolves once the reader {@link isCaughtUp} or has finished its range. Rejects if it fails or
   * is closed first.
   */
  caughtUp(): Promise<void> {
    return this.isCaughtUp ? Promise.resolve() : this.#catchUp.wait();
  }

  /** Iterates the records, in order within each partition. Leaving the loop closes the reader. */
  [Symbol.asyncIterator](): AsyncIterator<Item> {
    const batches = this.batches()[Symbol.asyncIterator]();
    return this.#decoder.wrapIterator(
      new RecordIterator(batches, this.#guard, () => this.#stop.signal.aborted),
    );
  }

  /** Iterates whole batches, for bulk processing. Leaving the loop closes the reader. */
  batches(): AsyncGenerator<ReadBatch> {
    return interruptible(this.#batches(), () => this.close());
  }

  async *#batches(): AsyncGenerator<ReadBatch> {
    if (this.#isIterating && !this.#isClosed)
      throw invalidRequest(
        'another loop is already iterating this reader; create a separate reader for each loop',
      );
    this.#isIterating = true;
    try {
      this.#starting ??= this.#start();
      await this.#starting.catch((error: unknown) => {
        if (!this.#isClosed) throw error;
      });
      while (await this.#fetcher.buffer.waitForChunk()) {
        const chunk = this.#fetcher.buffer.take();
        if (chunk !== undefined) yield* this.#deliver(chunk);
      }
      // A bounded read that is complete counts as caught up.
      if (!this.#isClosed) this.#catchUp.resolveAll();
    } catch (caught) {
      const error = HighwaterError.from(caught);
      // Only now: until the error is thrown, lost records may still be delivered or the loop may
      // exit.
      if (error.code === 'POSITION_LOST')
        this.#cursors
          .find(({ partition }) => String(partition) === error.details['partition'])
          ?.forgetLostPosition(this.#session, error);
      this.#catchUp.fail(error);
      rethrowAtCaller(caught);
    } finally {
      await this.close();
    }
  }

  /** Stops fetching and ends the iteration. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stop.abort();
    this.#options.signal?.removeEventListener('abort', this.#onAbort);
    this.#stopWatching();
    this.#fetcher.close();
    this.#guard.close();
    this.#catchUp.fail(new HighwaterError('CLOSED', 'the reader is closed'));
    // Defer, because an already aborted signal closes the reader before the client has tracked it.
    await Promise.resolve();
    this.#onClosed();
  }

  /** Calls {@link close}, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  readonly #onAbort = (): void => {
    const { signal } = this.#options;
    this.#stop.abort(signal?.reason);
    if (signal !== undefined) {
      const error = abortError(signal);
      this.#fetcher.buffer.close(error);
      this.#catchUp.fail(error);
    }
    // Close here, because no loop may ever run. A later loop still gets the error.
    void this.close();
  };

  async #start(): Promise<void> {
    const { topic: name, partition } = this.#options;
    await this.#awaitPartitions();
    const topic = this.#context.metadata.view.topicsByName.get(name);
    if (topic === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `topic "${name}" does not exist`);
    const numbers = selectPartitions(topic, partition);
    const missing = findMissingReplicaError(topic, numbers, this.#readFrom);
    if (missing !== undefined) throw missing;
    this.#partitionCount = topic.partitions.length;
    const { from = 'earliest' } = this.#options;
    const { signal } = this.#stop;
    if (signal.aborted) return;
    const cursors = numbers.map((number) => this.#addCursor(topic, number));
    const resolving = new Map(cursors.map((cursor) => [cursor, this.#resolveRange(cursor, from)]));
    // A bounded reader ignores partitions that are added later.
    if (partition === undefined && !hasEnd(this.#options))
      this.#stopWatching = this.#context.metadata.onChange(() =>
        this.#addNewPartitions(topic.topicId),
      );
    const { runtime } = this.#context;
    const timeout = sleep(runtime.clock, withDistance(runtime, resolveAllTimeoutMs), signal);
    await Promise.race([Promise.all(resolving.values()), timeout]);
    // Add all in one tick, or the first broker would get all the credit and might never use it.
    for (const [cursor, resolved] of resolving)
      void this.#fetcher.addWhenResolved(cursor, resolved);
  }

  /**
   * Refreshes the metadata if it may lack the requested replica, or a partition that the
   * consistency level requires.
   */
  async #awaitPartitions(): Promise<void> {
    const { topic: name, partition, level } = this.#options;
    const { signal } = this.#stop;
    await awaitTopic(this.#context, name, { partition, signal });
    const topic = this.#context.metadata.view.topicsByName.get(name);
    if (topic === undefined) return;
    const missing = findMissingReplicaError(
      topic,
      selectPartitions(topic, partition),
      this.#readFrom,
    );
    // If the refresh fails, the caller reports the missing replica from the cached view.
    if (missing !== undefined)
      await this.#context.calls
        .catchUp({ signal, timeoutMs: topicLookupTimeoutMs })
        .catch(() => undefined);
    if (partition !== undefined || level === 'any') return;
    const isBehind = this.#session.lastPartitionOf(topic.topicId) >= topic.partitions.length;
    if (isBehind || level === 'linearizable') await this.#context.calls.catchUp({ signal });
  }

  /** Starts newly added partitions from their beginning, or from the requested timestamp. */
  #addNewPartitions(topicId: TopicId): void {
    const topic = this.#context.metadata.view.topicsById.get(topicId);
    if (topic === undefined) return;
    const { from } = this.#options;
    const isTime = typeof from === 'object' && 'timestamp' in from;
    while (this.#partitionCount < topic.partitions.length) {
      const cursor = this.#addCursor(topic, this.#partitionCount++);
      void this.#fetcher.addWhenResolved(
        cursor,
        this.#resolveRange(cursor, isTime ? from : 'earliest'),
      );
    }
  }

  /** Creates a cursor whose range is not resolved yet. */
  #addCursor(topic: TopicView, number: number): PartitionCursor {
    const cursor = new PartitionCursor(
      topic,
      partitionNumber(number),
      unresolvedPosition,
      this.#context.runtime.random,
    );
    // Register it now, so that the reader does not count as caught up without this partition.
    this.#cursors.push(cursor);
    this.#behind.add(cursor);
    return cursor;
  }

  /** Resolves where to continue after OFFSET_OUT_OF_RANGE. */
  #resolveReset(cursor: PartitionCursor, policy: 'earliest' | 'latest'): Promise<ReadPosition> {
    const { topic, partition } = cursor;
    const target = {
      context: this.#context,
      topic,
      partition,
      signal: this.#stop.signal,
      isolation: this.#options.isolation,
    };
    return retryIfUnbounded(this.#options, () => resolveStart(target, policy));
  }

  async #resolveRange(cursor: PartitionCursor, from: ReadStart): Promise<void> {
    const { topic, partition } = cursor;
    const level: OffsetLevel = this.#options.level === 'linearizable' ? 'linearizable' : 'leader';
    const target = {
      context: this.#context,
      topic,
      partition,
      signal: this.#stop.signal,
      level,
      isolation: this.#options.isolation,
    };
    const range = await retryIfUnbounded(this.#options, () =>
      resolveRange(target, from, this.#options, this.#session),
    );
    if (range.start.sinceMs !== undefined) this.#sinceMs.set(cursor, range.start.sinceMs);
    // Reading from a specific node returns what it has so far, without waiting for the whole range.
    cursor.setRange(range, typeof this.#readFrom !== 'number' && range.isBeforeLogEnd !== true);
  }

  async *#deliver(chunk: FetchedChunk): AsyncGenerator<ReadBatch> {
    const { cursor, range, headers } = chunk;
    if (headers.length > 0) this.#behind.add(cursor);
    for (const header of headers) {
      for (
        let yielding = this.#guard.pendingYield();
        yielding !== undefined;
        yielding = this.#guard.pendingYield()
      )
        await yielding;
      if (this.#stop.signal.aborted) return;
      const batch = new ReadBatch(range, chunk.bytes, header);
      if (batch.isControl || header.lastOffset < range.from) continue;
      if (!isCompressionLoaded(header.compression))
        await loadCompression(compressionNames[header.compression]);
      this.#session.advance(cursor.topic.topicId, cursor.partition, {
        offset: batch.endOffset,
        leaderEpoch: batch.leaderEpoch,
      });
      const sinceMs = this.#sinceMs.get(cursor);
      const from = sinceMs === undefined ? range.from : firstSince(batch, sinceMs);
      // Compaction may have removed the record that matched the timestamp.
      if (from === undefined) continue;
      if (sinceMs !== undefined) this.#sinceMs.delete(cursor);
      yield sinceMs === undefined ? batch : new ReadBatch({ ...range, from }, chunk.bytes, header);
    }
    this.#fetcher.buffer.release(chunk);
    this.#fetcher.replenish();
    if (chunk.isCaughtUp) this.#markCaughtUp(cursor);
  }

  #markCaughtUp(cursor: PartitionCursor): void {
    this.#behind.delete(cursor);
    if (this.isCaughtUp) this.#catchUp.resolveAll();
  }
}

/** The offset of the batch's first record at or after `sinceMs`, if any. */
function firstSince(batch: ReadBatch, sinceMs: number): Offset | undefined {
  const { from } = batch.place;
  const records = batch.cursor();
  while (records.next())
    if (records.offset >= from && records.timestamp >= sinceMs) return records.offset;
  return undefined;
}

/**
 * Flattens batches into records. Written by hand because it costs only one resolved promise per
 * record, unlike an async generator. Stops in the middle of a batch if the reader is closed.
 */
class RecordIterator implements AsyncIterator<ReadRecord> {
  readonly #batches: AsyncIterator<ReadBatch>;
  readonly #guard: EventLoopGuard;
  readonly #isClosed: () => boolean;
  #batch: ReadBatch | undefined;
  #cursor: RecordCursor | undefined;
  /** The pending wait for a batch. Concurrent `next` calls queue behind it. */
  #pending: Promise<unknown> | undefined;

  constructor(batches: AsyncIterator<ReadBatch>, guard: EventLoopGuard, isClosed: () => boolean) {
    this.#batches = batches;
    this.#guard = guard;
    this.#isClosed = isClosed;
  }

  next(): Promise<IteratorResult<ReadRecord>> {
    const blocker = this.#pending ?? this.#guard.pendingYield();
    if (blocker !== undefined) {
      const retry = (): Promise<IteratorResult<ReadRecord>> => this.next();
      return blocker.then(retry, retry);
    }
    const record = this.#nextInBatch();
    if (record !== undefined) return Promise.resolve({ value: record, done: false });
    const pending = this.#fromNextBatch().finally(() => {
      this.#pending = undefined;
    });
    this.#pending = pending;
    return pending;
  }

  async return(): Promise<IteratorResult<ReadRecord>> {
    this.#batch = undefined;
    this.#cursor = undefined;
    await this.#batches.return?.();
    return { value: undefined, done: true };
  }

  #nextInBatch(): ReadRecord | undefined {
    if (this.#batch === undefined || this.#cursor === undefined || this.#isClosed())
      return undefined;
    return nextRecord(this.#batch.place, this.#cursor);
  }

  async #fromNextBatch(): Promise<IteratorResult<ReadRecord>> {
    for (;;) {
      const step = await this.#batches.next();
      if (step.done === true) return { value: undefined, done: true };
      this.#batch = step.value;
      this.#cursor = await this.#open(step.value);
      const record = this.#nextInBatch();
      if (record !== undefined) return { value: record, done: false };
    }
  }

  /** `for await` does not call `return` after `next` rejects, so close the reader here. */
  async #open(batch: ReadBatch): Promise<RecordCursor> {
    try {
      return batch.cursor();
    } catch (caught) {
      await this.return();
      throw caught;
    }
  }
}

/** The pending `caughtUp()` calls of a reader. */
class CatchUpWaiters {
  #waiters: { resolve: () => void; reject: (error: HighwaterError) => void }[] = [];
  #error: HighwaterError | undefined;

  wait(): Promise<void> {
    if (this.#error !== undefined) return Promise.reject(this.#error);
    return new Promise((resolve, reject) => this.#waiters.push({ resolve, reject }));
  }

  resolveAll(): void {
    for (const { resolve } of this.#waiters) resolve();
    this.#waiters = [];
  }

  /** Rejects current and future waits. The first error wins. */
  fail(error: HighwaterError): void {
    this.#error ??= error;
    for (const { reject } of this.#waiters) reject(this.#error);
    this.#waiters = [];
  }
}
