/**
 * Reads without a group: from any place, bounded or following, from the leader or any replica. An async
 * iterable of records, or of batches for bulk. Memory is bounded by the bytes that may be sent ahead:
 * a loop that stops reading stops the brokers.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../proto/records/compression-id.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { ClientContext } from '../client-context.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { awaitTopic, topicLookupTimeoutMs } from '../metadata/topic-lookup.ts';
import type { Session } from '../session.ts';
import { invalidRequest } from '../validation.ts';
import { abortError, interruptible, sleep } from '../waiting.ts';
import { CatchUp } from './catch-up.ts';
import type { ReadFrom } from './core/replica-choice.ts';
import type { OffsetLevel } from './offset-questions.ts';
import { cursorAt, type PartitionCursor } from './partition-cursor.ts';
import { PartitionReads } from './partition-reads.ts';
import type { ReadChunk } from './read-chunk.ts';
import { forgetLost, missingReplica } from './read-failure.ts';
import { awaitPlace, hasEnd, readRange } from './read-range.ts';
import { ReadBatch, type ReadRecord } from './read-record.ts';
import { type ReaderOptions, readerSettings } from './reader-options.ts';
import { RecordIterator } from './record-iterator.ts';
import { leaderless } from './replica-candidates.ts';
import {
  type ReadStart,
  resolveStart,
  type StartPlace,
  selectPartitions,
} from './start-offsets.ts';
import { Turns } from './turns.ts';

/**
 * Nothing is read for so long while it is not known where every partition begins: in a healthy cluster what
 * a loop does with its first record changes neither `latest` nor the end of another partition.
 */
const togetherMs = 1_000;
const unplaced: StartPlace = { offset: offset(0), epoch: undefined };

export class Reader implements AsyncIterable<ReadRecord>, AsyncDisposable {
  readonly #parts: ClientContext;
  readonly #options: ReaderOptions;
  readonly #readFrom: ReadFrom;
  readonly #session: Session;
  readonly #reads: PartitionReads;
  readonly #turns: Turns;
  readonly #stop = new AbortController();
  readonly #onClosed: () => void;
  #starting: Promise<void> | undefined;
  readonly #cursors: PartitionCursor[] = [];
  /** Those that have not consumed what was their end a moment ago. */
  readonly #behind = new Set<PartitionCursor>();
  /** How many of the topic's partitions are read, or begun. */
  #taken = 0;
  #stopWatching: () => void = () => undefined;
  readonly #catchUp = new CatchUp();
  /** A loop has begun: there is one stream of records, and no more than one may take them. */
  #isRead = false;
  #isClosed = false;

  constructor(parts: ClientContext, options: ReaderOptions, onClosed: () => void) {
    const { readFrom, level, onOutOfRange, prefetchBytesMax } = readerSettings(options);
    this.#parts = parts;
    this.#options = options;
    this.#readFrom = readFrom;
    this.#onClosed = onClosed;
    this.#session = options.session ?? parts.session;
    this.#turns = new Turns(parts.runtime.clock);
    this.#reads = new PartitionReads({
      parts,
      session: this.#session,
      readFrom,
      rack: options.rack,
      level,
      prefetchBytesMax,
      ...(onOutOfRange === 'fail'
        ? {}
        : { restart: (cursor: PartitionCursor) => this.#placeAt(cursor, onOutOfRange) }),
    });
    if (options.signal !== undefined) listenForAbort(options.signal, this.#onAbort);
    if (options.signal?.aborted === true) this.#onAbort();
  }

  /** Bytes received and not yet consumed. */
  get bufferedBytes(): number {
    return this.#reads.queue.bytes;
  }

  /** True while everything below the watermarks of a moment ago was consumed. */
  get isCaughtUp(): boolean {
    return this.#cursors.length > 0 && this.#behind.size === 0;
  }

  /** The partitions that are still to be read and have no leader at present: why nothing new comes of them. */
  get withoutLeader(): readonly number[] {
    return leaderless(this.#parts.metadata.view, this.#options, this.#cursors);
  }

  /**
   * Resolves when every partition was consumed up to what was its end at some moment; rejects with what ended
   * the reader before.
   */
  caughtUp(): Promise<void> {
    return this.isCaughtUp ? Promise.resolve() : this.#catchUp.wait();
  }

  [Symbol.asyncIterator](): AsyncIterator<ReadRecord> {
    const batches = this.batches()[Symbol.asyncIterator]();
    return new RecordIterator(batches, this.#turns, () => this.#stop.signal.aborted);
  }

  /** The same records, a batch at a time. Leaving the loop closes the reader. */
  batches(): AsyncGenerator<ReadBatch> {
    return interruptible(this.#batches(), () => this.close());
  }

  async *#batches(): AsyncGenerator<ReadBatch> {
    if (this.#isRead && !this.#isClosed)
      throw invalidRequest('another loop reads from this reader: each needs a reader of its own');
    this.#isRead = true;
    try {
      this.#starting ??= this.#start();
      await this.#starting.catch((error: unknown) => {
        if (!this.#isClosed) throw error;
      });
      while (await this.#reads.queue.arrived()) {
        const chunk = this.#reads.queue.take();
        if (chunk !== undefined) yield* this.#deliver(chunk);
      }
      // What was asked for ended there.
      if (!this.#isClosed) this.#catchUp.reached();
    } catch (caught) {
      const error = HighwaterError.from(caught);
      forgetLost(this.#session, this.#cursors, error);
      this.#catchUp.fail(error);
      throw caught;
    } finally {
      await this.close();
    }
  }

  /** Ends the iteration. Always returns. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stop.abort();
    this.#options.signal?.removeEventListener('abort', this.#onAbort);
    this.#stopWatching();
    this.#reads.close();
    this.#turns.close();
    this.#catchUp.fail(new HighwaterError('CLOSED', 'the reader is closed'));
    // One that is given up from the start is closed before the client has listed it.
    await Promise.resolve();
    this.#onClosed();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  readonly #onAbort = (): void => {
    const { signal } = this.#options;
    this.#stop.abort(signal?.reason);
    if (signal !== undefined) {
      const error = abortError(signal);
      this.#reads.queue.close(error);
      this.#catchUp.fail(error);
    }
    // No loop may ever come to do it; one that does is still told why.
    void this.close();
  };

  async #start(): Promise<void> {
    const { topic: name, partition } = this.#options;
    await this.#awaitPartitions();
    const topic = this.#parts.metadata.view.topicsByName.get(name);
    if (topic === undefined) throw new HighwaterError('UNKNOWN_TOPIC', `no topic ${name}`);
    const numbers = selectPartitions(topic, partition);
    const missing = missingReplica(topic, numbers, this.#readFrom);
    if (missing !== undefined) throw missing;
    this.#taken = topic.partitions.length;
    const { from = 'earliest' } = this.#options;
    const { signal } = this.#stop;
    if (signal.aborted) return;
    const cursors = numbers.map((number) => this.#take(topic, number));
    const placing = new Map(cursors.map((cursor) => [cursor, this.#begin(cursor, from)]));
    // A bounded reader ends with what was there when it began.
    if (partition === undefined && !hasEnd(this.#options))
      this.#stopWatching = this.#parts.metadata.onChange(() => this.#pickUp(topic.topicId));
    const late = sleep(this.#parts.runtime.clock, togetherMs, signal);
    await Promise.race([Promise.all(placing.values()), late]);
    // In one turn: the broker that answered first would get all credit, and keep it where it has nothing to send.
    for (const [cursor, begun] of placing) void this.#reads.addSettled(cursor, begun);
  }

  /** The view may not show a partition yet that has records which the level promises, nor the replica that is named. */
  async #awaitPartitions(): Promise<void> {
    const { topic: name, partition, level } = this.#options;
    const { signal } = this.#stop;
    await awaitTopic(this.#parts, name, { partition, signal });
    const topic = this.#parts.metadata.view.topicsByName.get(name);
    if (topic === undefined) return;
    const missing = missingReplica(topic, selectPartitions(topic, partition), this.#readFrom);
    // Where nobody can tell more, the refusal goes by the view.
    if (missing !== undefined)
      await this.#parts.calls
        .catchUp({ signal, timeoutMs: topicLookupTimeoutMs })
        .catch(() => undefined);
    if (partition !== undefined || level === 'any') return;
    const isBehind = this.#session.lastPartitionOf(topic.topicId) >= topic.partitions.length;
    if (isBehind || level === 'linearizable') await this.#parts.calls.catchUp({ signal });
  }

  /** Partitions that the topic was given since are read from their beginning, or from the time that was asked for. */
  #pickUp(topicId: TopicId): void {
    const topic = this.#parts.metadata.view.topicsById.get(topicId);
    if (topic === undefined) return;
    const { from } = this.#options;
    const isTime = typeof from === 'object' && 'timestamp' in from;
    while (this.#taken < topic.partitions.length) {
      const cursor = this.#take(topic, this.#taken++);
      void this.#reads.addSettled(cursor, this.#begin(cursor, isTime ? from : 'earliest'));
    }
  }

  /** A cursor that has no place yet. */
  #take(topic: TopicView, number: number): PartitionCursor {
    const { clock, random } = this.#parts.runtime;
    const place = { topic, partition: partitionNumber(number) };
    const cursor = cursorAt(place, unplaced, clock.now(), random.below(1024));
    // From now on: the reader has neither caught up nor ended without it.
    this.#cursors.push(cursor);
    this.#behind.add(cursor);
    return cursor;
  }

  /** Where a partition goes on whose next offset is not kept. */
  #placeAt(cursor: PartitionCursor, place: 'earliest' | 'latest'): Promise<StartPlace> {
    const { topic, partition } = cursor;
    const target = { context: this.#parts, topic, partition, signal: this.#stop.signal };
    return awaitPlace(this.#options, () => resolveStart(target, place));
  }

  /** Resolves once it is known where the partition begins. */
  async #begin(cursor: PartitionCursor, from: ReadStart): Promise<void> {
    const { topic, partition } = cursor;
    const level: OffsetLevel = this.#options.level === 'linearizable' ? 'linearizable' : 'leader';
    const target = { context: this.#parts, topic, partition, signal: this.#stop.signal, level };
    const range = await awaitPlace(this.#options, () =>
      readRange(target, from, this.#options, this.#session),
    );
    const { start, to, isWithin = false } = range;
    cursor.next = start.offset;
    cursor.epoch = start.epoch;
    cursor.sinceMs = start.sinceMs;
    cursor.to = to;
    cursor.toEpoch = range.toEpoch;
    // Who names a node wants what it has by now, and not to wait until it has everything.
    cursor.isEndAwaited = typeof this.#readFrom !== 'number' && !isWithin;
  }

  async *#deliver(chunk: ReadChunk): AsyncGenerator<ReadBatch> {
    const { cursor, place, headers } = chunk;
    if (headers.length > 0) this.#behind.add(cursor);
    for (const header of headers) {
      for (let turn = this.#turns.owed(); turn !== undefined; turn = this.#turns.owed()) await turn;
      if (this.#stop.signal.aborted) return;
      const batch = new ReadBatch(place, chunk.bytes, header);
      if (batch.isControl || header.lastOffset < place.from) continue;
      if (!isCompressionLoaded(header.compression))
        await loadCompression(compressionNames[header.compression]);
      this.#session.advance(cursor.topic.topicId, cursor.partition, {
        offset: batch.endOffset,
        leaderEpoch: batch.leaderEpoch,
      });
      const { sinceMs } = cursor;
      const from = sinceMs === undefined ? place.from : firstSince(batch, sinceMs);
      // Compaction may have taken the record for which the batch was named.
      if (from === undefined) continue;
      cursor.sinceMs = undefined;
      yield sinceMs === undefined ? batch : new ReadBatch({ ...place, from }, chunk.bytes, header);
    }
    this.#reads.queue.consumed(chunk);
    this.#reads.replenish();
    if (chunk.isCaughtUp) this.#hasCaughtUp(cursor);
  }

  #hasCaughtUp(cursor: PartitionCursor): void {
    this.#behind.delete(cursor);
    if (this.isCaughtUp) this.#catchUp.reached();
  }
}

/** The offset of the first record of a time or later; undefined if there is none in the batch. */
function firstSince(batch: ReadBatch, sinceMs: number): Offset | undefined {
  const { from } = batch.place;
  const records = batch.cursor();
  while (records.next())
    if (records.offset >= from && records.timestamp >= sinceMs) return records.offset;
  return undefined;
}
