/**
 * A member of a group: records of the partitions that it is given, with commits that never run ahead of
 * what was handled. Its life does not depend on its handler: heartbeats go on however long that takes.
 *
 * Two forms. The loop: `for await (const record of consumer)`, with `commit(record)` or `autoCommit`. And
 * `run(handler, { concurrency: { byKey: n } })`, which handles keys side by side and commits by itself.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { leaderEpoch, offsetAfter } from '../../proto/model/offset.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { ClientContext } from '../client-context.ts';
import { ReadBatch, ReadRecord } from '../reader/read-record.ts';
import { invalidRequest, validateOffset } from '../validation.ts';
import { abortError, sleep } from '../waiting.ts';
import { type ConsumerOptions, consumerSettings, type TopicPartition } from './consumer-options.ts';
import { ConsumerParts } from './consumer-parts.ts';
import type { OwnedPartition } from './owned-partition.ts';
import { RecordLoops } from './record-loops.ts';
import type { Delivery } from './record-source.ts';
import { type RecordHandler, type Run, type RunOptions, runHandlers } from './run-handlers.ts';

export class Consumer implements AsyncIterable<ReadRecord>, AsyncDisposable {
  readonly #clientParts: ClientContext;
  readonly #parts: ConsumerParts;
  readonly #onClosed: () => void;
  readonly #signal: AbortSignal | undefined;
  readonly #loops: RecordLoops;
  /** The run that is under way. */
  #run: Run | undefined;
  /** Records that handlers of a failed run still have: they are handed out anew, and so is what came before. */
  readonly #leftBehind = new WeakSet<object>();
  #closing: Promise<void> | undefined;

  constructor(parts: ClientContext, options: ConsumerOptions, onClosed: () => void) {
    const settings = consumerSettings(options);
    this.#clientParts = parts;
    this.#onClosed = onClosed;
    this.#signal = settings.signal;
    this.#parts = new ConsumerParts(parts, settings);
    this.#loops = new RecordLoops(this.#parts.source, (delivery) => this.#handBack(delivery));
    if (this.#signal !== undefined) listenForAbort(this.#signal, this.#onAbort);
    if (this.#signal?.aborted === true) this.#onAbort();
    else this.#parts.begin();
  }

  /** This member's id, as `group describe` shows it. */
  get member(): string {
    return this.#parts.membership.member;
  }

  /** The partitions that this member holds at present, without those that are on their way to others. */
  get assignment(): TopicPartition[] {
    const held = [...this.#parts.holder.owned()];
    return held.filter((owned) => !owned.isClosed).map((owned) => owned.place);
  }

  /** Bytes received and not yet handed out. */
  get bufferedBytes(): number {
    return this.#parts.reads.queue.bytes;
  }

  /**
   * Records one by one. Asking for the next one says that the one before is handled; leaving the loop
   * does not, and the next loop begins with it again.
   */
  [Symbol.asyncIterator](): AsyncIterator<ReadRecord> {
    return this.#loops.records();
  }

  /** Whole batches, for bulk. */
  batches(): AsyncIterable<ReadBatch> {
    return { [Symbol.asyncIterator]: () => this.#loops.batches() };
  }

  /**
   * Handles every record, keys side by side if asked for, and commits what is handled. Resolves when the
   * consumer is closed; rejects with what a handler threw, unless it went to the dead-letter topic.
   */
  async run(handler: RecordHandler, options: RunOptions = {}): Promise<void> {
    const taker = {};
    const refusal = this.#loops.claim(taker);
    if (refusal !== undefined) throw refusal;
    try {
      this.#run = runHandlers(this.#clientParts, this.#parts, handler, options);
      await this.#run.ended;
    } finally {
      for (const record of this.#run?.atWork() ?? []) this.#leftBehind.add(record);
      this.#run = undefined;
      this.#loops.release(taker);
    }
  }

  /**
   * Commits that the record, and everything before it in its partition, is handled; without one, whatever
   * the loop has finished. Resolves once every in-sync replica has it. Rejects with STALE_GENERATION where
   * the partition has gone to another member: the record will be handled there again. What is committed is
   * not handed out again here, also where the loop was left in the middle of it. One of several handlers
   * side by side cannot say that everything before is handled: there it commits what all of them have
   * finished of its partition. So it is with a handler that began before a seek; what a loop got before
   * one is refused with STALE_GENERATION.
   */
  async commit(handled?: ReadRecord | ReadBatch): Promise<void> {
    const { holder, committer } = this.#parts;
    if (handled === undefined) return this.#parts.commitAll();
    if (!(handled instanceof ReadRecord || handled instanceof ReadBatch))
      throw invalidRequest('commit: expected a record or a batch that this consumer handed out');
    // Of a topic that was deleted and made again, only what was read of the same one.
    const owned = holder.of(handled.topicId as TopicId, handled.partition);
    if (this.#leftBehind.has(handled)) throw notHeld(handled);
    const last = validateOffset(handled instanceof ReadBatch ? handled.lastOffset : handled.offset);
    const end = offsetAfter(last, 1);
    if (owned === undefined) throw notHeld(handled, { offset: last });
    const isBeforeSeek = owned.isBeforeSeek(ReadRecord.placeOf(handled).course, end);
    if (this.#run !== undefined && (this.#run.isSideBySide || isBeforeSeek))
      return this.#parts.commitFinished([owned]);
    // What a loop has finished is only what it has asked past: it may read ahead.
    if (isBeforeSeek) throw beforeSeek(handled, last);
    if (!owned.hasReached(end)) throw notHeld(handled, { offset: last });
    const epoch = leaderEpoch(Math.max(0, Number(handled.leaderEpoch)));
    const upTo = { offset: end, leaderEpoch: epoch };
    const { underWay } = this.#loops;
    if (underWay?.owned === owned && underWay.offset <= last) this.#loops.finishUnderWay();
    if (end > owned.next.offset && !owned.isClosed)
      holder.readAnew(owned, () => owned.goOnBehind(upTo));
    await committer.commit(owned, upTo);
  }

  /**
   * Stops reading these partitions, or everything, also what this member is given later; a run begins nothing
   * more of them. What it holds stays with it.
   */
  pause(partitions?: readonly TopicPartition[]): void {
    if (partitions === undefined) this.#parts.holder.isPaused = true;
    for (const owned of this.#chosen(partitions)) {
      owned.isPaused = true;
      this.#parts.holder.stopReading(owned);
    }
    this.#parts.rearrange();
  }

  /** Goes on where `pause` stopped. Those that have gone to another member meanwhile are passed over. */
  resume(partitions?: readonly TopicPartition[]): void {
    const { holder } = this.#parts;
    if (partitions === undefined) holder.isPaused = false;
    const held = partitions?.filter((place) => holder.named(place) !== undefined);
    for (const owned of this.#chosen(held)) {
      if (!owned.isPaused || owned.isClosed) continue;
      owned.isPaused = false;
      owned.resumedMs = this.#clientParts.runtime.clock.now();
      holder.read(owned);
    }
    this.#parts.rearrange();
  }

  /**
   * Goes on at another offset of a partition that this member holds. Commits follow from there. Throws
   * STALE_GENERATION where it does not, or lets the partition go: the next member begins at what is committed.
   */
  seek(place: TopicPartition & { readonly offset: bigint }): void {
    const offset = validateOffset(place.offset);
    for (const owned of this.#chosen([place])) {
      if (owned.isClosed) throw notHeld(place);
      this.#parts.holder.readAnew(owned, () => owned.seek(offset));
    }
  }

  /**
   * Commits what is handled, leaves the group and ends every loop. Always returns, in bounded time. It waits for
   * the handlers of a run: one that awaits it would wait for itself. It does not wait for the body of a loop:
   * whoever stops a loop from outside lets it end behind its record first.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #handBack({ owned, tracker, offset, first }: Delivery<ReadRecord | ReadBatch>): void {
    owned.abandon(tracker, offset);
    if (owned.isClosed || owned.tracker !== tracker || this.#closing !== undefined) return;
    const start = { offset: first, epoch: undefined };
    this.#parts.holder.readAnew(owned, () => owned.goBackTo(start));
  }

  #chosen(partitions: readonly TopicPartition[] | undefined): OwnedPartition[] {
    const { holder } = this.#parts;
    if (partitions === undefined) return [...holder.owned()];
    return partitions.map((place) => {
      const owned = holder.named(place);
      if (owned !== undefined) return owned;
      throw notHeld(place);
    });
  }

  readonly #onAbort = (): void => {
    const signal = this.#signal;
    if (signal !== undefined) this.#parts.source.finish(abortError(signal));
    void this.close();
  };

  async #close(): Promise<void> {
    const { settings, source, membership } = this.#parts;
    const { clock } = this.#clientParts.runtime;
    const deadlineMs = clock.now() + settings.closeTimeoutMs;
    this.#signal?.removeEventListener('abort', this.#onAbort);
    source.finish();
    this.#parts.beginClose();
    const late = sleep(clock, settings.closeTimeoutMs, this.#parts.signal).catch(() => undefined);
    await Promise.race([this.#settle(), late]);
    await membership.leave(deadlineMs);
    this.#parts.close();
    await this.#run?.ended.catch(() => undefined);
    this.#onClosed();
  }

  async #settle(): Promise<void> {
    await this.#run?.stop();
    if (this.#parts.commitsFinished()) await this.#parts.commitUnasked();
    const { holder, committer } = this.#parts;
    await Promise.all(Array.from(holder.owned(), (owned) => committer.settled(owned.key)));
  }
}

function notHeld(
  { topic, partition }: TopicPartition,
  facts: { readonly offset?: number } = {},
): HighwaterError {
  return new HighwaterError('STALE_GENERATION', `this member does not hold ${topic}/${partition}`, {
    facts: { topic, partition, ...facts },
  });
}

function beforeSeek({ topic, partition }: TopicPartition, offset: number): HighwaterError {
  const text = `offset ${offset} of ${topic}/${partition} was handed out before a seek; commits follow from there`;
  return new HighwaterError('STALE_GENERATION', text, { facts: { topic, partition, offset } });
}
