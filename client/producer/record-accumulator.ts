/**
 * Appends records to per-partition batches, within the producer's memory limit.
 *
 * Invariants:
 * 1. Batches hold at most `maxBufferBytes` plus one batch. Further records wait in the backlog, in
 *    order.
 * 2. The backlog holds at most another `maxBufferBytes`, or a single record. Beyond that a send
 *    fails with OVERLOADED, which never happens to a caller that awaits `send` or `ready`.
 * 3. The backlog is drained in time slices, so that full batches are sent and responses are handled
 *    while a large `sendBatch` is appended.
 */

import type { Acks } from '../../proto/model/acks.ts';
import type { LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { SequenceMap } from '../../proto/model/primitives/queue.ts';
import { type TopicSettings } from '../../proto/model/settings/topic-settings.ts';
import { batchHeaderBytes } from '../../proto/records/batch-layout.ts';
import { missingKeyError } from '../../proto/records/produce-check.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type Lane, schedulerOf } from '../../proto/runtime/scheduler.ts';
import { oncePerTick } from '../../proto/runtime/tick.ts';
import type { ClientContext } from '../context/client-context.ts';
import {
  copyRecord,
  dueMsOf,
  estimateRecordBytes,
  findRecordError,
  type ProducerRecord,
  timestampOf,
  tooLargeError,
} from '../records/producer-record.ts';
import { invalidRequest } from '../validation.ts';
import { BatchWaiters } from './batch-waiters.ts';
import { BufferPool } from './buffer-pool.ts';
import type { OpenBatch, PartitionProducer, PendingBatch } from './partition-producer.ts';
import type { ProducerSettings } from './producer-options.ts';
import {
  type AppendResult,
  type BacklogEntry,
  type LookupTarget,
  lookUpTopic,
  type PendingSend,
  RecordBacklog,
  type SendCallbacks,
} from './record-backlog.ts';
import type { Sender } from './sender.ts';
import type { ProducerTopics, TopicPartitioner } from './topic-partitioner.ts';

/** Why a record must wait in the backlog: for a metadata lookup, or for memory. */
type BacklogReason = 'needs-metadata' | 'full';

/** What all records of a batch have in common. */
type DeliveryTerms = Pick<PendingBatch['plan'], 'acks' | 'guard' | 'deadlineMs'>;
type NewBatch = DeliveryTerms &
  Pick<PendingBatch['plan'], 'isExclusive' | 'expectedOffset'> & {
    readonly settings: TopicSettings;
  };

/** A slice lasts a millisecond, which is enough for this many small records or bytes of large ones. */
const perSlice = { records: 4096, bytes: 1024 * 1024 };
/** How much older a record may get before a broker checks its timestamp. */
const transitMarginMs = 60_000;
/** Sharing a batch may shift a record's deadline by this fraction of the delivery timeout. */
const deadlineTolerance = 1 / 8;

export class RecordAccumulator {
  readonly pool: BufferPool;
  readonly #context: ClientContext;
  readonly #clock: Clock;
  readonly #settings: ProducerSettings;
  readonly #topics: ProducerTopics;
  readonly #sender: Sender;
  readonly #backlog = new RecordBacklog();
  readonly #incomplete = new IncompleteBatches();
  readonly #stop = new AbortController();
  readonly #lane: Lane;
  readonly #drainSoon: () => void;
  #isYielding = false;
  #bytesHeld = 0;
  #isDraining = false;
  #capacityWaiters: (() => void)[] = [];
  #overloaded: HighwaterError | undefined;

  constructor(
    context: ClientContext,
    settings: ProducerSettings,
    topics: ProducerTopics,
    sender: Sender,
  ) {
    const { targetBatchBytes, maxBufferBytes } = settings;
    this.#context = context;
    this.#clock = context.runtime.clock;
    this.#settings = settings;
    this.#topics = topics;
    this.#sender = sender;
    this.pool = new BufferPool(
      targetBatchBytes,
      () => maxBufferBytes - this.#bytesHeld,
      maxBufferBytes / 8,
    );
    this.#lane = schedulerOf(this.#clock).encoding;
    this.#drainSoon = oncePerTick(this.#clock, () => this.#drain());
  }

  /** False while any record waits for memory, or many wait for metadata. */
  get hasCapacity(): boolean {
    return this.#canAppendNow && this.#backlog.bytes < this.#settings.maxBufferBytes / 2;
  }

  get #canAppendNow(): boolean {
    return this.#bytesHeld < this.#settings.maxBufferBytes && this.#backlog.isEmpty;
  }

  get bytesHeld(): number {
    return this.#bytesHeld;
  }

  /** Appends a record if it need not wait. Otherwise, pass the returned reason to `defer`. */
  tryAppend(record: ProducerRecord, acks: Acks, guard?: LockGuard): AppendResult | BacklogReason {
    if (!this.#canAppendNow) return 'full';
    if (this.#backlog.pendingLookup(record) !== undefined) return 'needs-metadata';
    const topic = this.#topics.find(record);
    if (topic === undefined) return 'needs-metadata';
    const deadlineMs = this.#deadlineMs();
    return this.#append(topic, record, { acks, guard, deadlineMs }, this.#wallMs());
  }

  /** Appends records in order after the backlog, over several ticks if there are many. */
  appendAll(send: Omit<PendingSend, 'deadlineMs' | 'wallMs'>): void {
    // The list may be of any length, so each record's timeout starts only when it is reached.
    const deadlineMs = send.atomic === undefined ? undefined : this.#deadlineMs();
    const wallMs = this.#wallMs();
    this.#backlog.push({ send: { ...send, deadlineMs, wallMs }, next: 0, bytes: 0 });
    this.#drain();
  }

  /** Copies a record into the backlog. Throws OVERLOADED if the backlog is full. */
  defer(send: SendCallbacks, record: ProducerRecord, reason: BacklogReason): void {
    const maxBytes = this.#settings.maxBufferBytes;
    const bytes = estimateRecordBytes(record);
    if (this.#backlog.bytes > 0 && this.#backlog.bytes + bytes > maxBytes) {
      // Reuse one error: creating one per record would keep an overloaded caller from catching up.
      this.#overloaded ??= bufferFullError(maxBytes);
      throw this.#overloaded;
    }
    const times = { deadlineMs: this.#deadlineMs(), wallMs: this.#wallMs() };
    const entry = { send: { ...send, ...times, records: [copyRecord(record)] }, next: 0, bytes };
    if (reason === 'full') this.#backlog.push(entry);
    else this.#awaitMetadata(record, entry);
  }

  /** Accounts for batch memory that was allocated (positive) or freed (negative). */
  onBytesChanged(difference: number): void {
    this.#bytesHeld += difference;
    if (difference < 0) this.#drainSoon();
  }

  batchesStartedSince(batch: PendingBatch): number {
    return this.#incomplete.addedSince(batch);
  }

  onBatchComplete(batch: PendingBatch): void {
    this.#incomplete.delete(batch);
    this.#drain();
  }

  /** Fails backlogged records that have timed out. Returns true while a lookup is in flight. */
  expireBacklog(nowMs: number): boolean {
    return this.#backlog.expire(nowMs);
  }

  awaitCapacity(): Promise<void> {
    if (this.hasCapacity) return Promise.resolve();
    return new Promise((resolve) => this.#capacityWaiters.push(resolve));
  }

  /** Resolves when every record accepted so far has been acknowledged or has failed. */
  async flush(): Promise<void> {
    await this.#backlog.flush();
    await this.#incomplete.awaitAll();
  }

  /** Fails the backlog. Records that are already in batches are failed by the sender. */
  close(error: HighwaterError): void {
    this.#stop.abort();
    this.#backlog.close(error);
    for (const resolve of this.#capacityWaiters) resolve();
    this.#capacityWaiters = [];
  }

  /** Appends as much of the backlog as memory and the time slice allow. */
  #drain(): void {
    // A custom partitioner may call the producer. Its records must follow the one being appended.
    if (this.#isDraining) return;
    this.#isDraining = true;
    try {
      while (this.#backlog.first !== undefined && this.#appendEntry(this.#backlog.first))
        this.#backlog.shift();
    } finally {
      this.#isDraining = false;
    }
    if (!this.hasCapacity) return;
    this.#overloaded = undefined;
    const resolves = this.#capacityWaiters;
    this.#capacityWaiters = [];
    for (const resolve of resolves) resolve();
  }

  /** Returns false if memory or the time slice ran out before the entry was finished. */
  #appendEntry(entry: BacklogEntry): boolean {
    const { send } = entry;
    const deadlineMs = send.deadlineMs ?? this.#deadlineMs();
    while (entry.next < send.records.length) {
      if (this.#bytesHeld >= this.#settings.maxBufferBytes || this.#isYielding) return false;
      const record = send.records[entry.next] as ProducerRecord;
      if (send.atomic === undefined) this.#appendRun(entry, record, deadlineMs);
      else {
        entry.next = send.records.length;
        this.#appendAtomic(entry, record, { isExclusive: true, deadlineMs, ...send.atomic });
      }
    }
    return true;
  }

  /**
   * Appends one record and the following ones that fit the same batch, unless it needs a lookup.
   */
  #appendRun(entry: BacklogEntry, first: ProducerRecord, deadlineMs: number): void {
    const { send, bytes } = entry;
    entry.next++;
    try {
      const error = send.validate(first);
      if (error !== undefined) throw error;
      this.#spend(1, estimateRecordBytes(first));
      const topic = this.#resolveTopic(entry, first);
      const { acks, guard, wallMs } = send;
      if (topic === undefined) {
        // No limit check: the record only moves within the backlog.
        const single = { ...send, records: [first], deadlineMs };
        return this.#awaitMetadata(first, { send: single, next: 0, bytes });
      }
      const appended = this.#append(topic, first, { acks, guard, deadlineMs }, wallMs);
      entry.next += this.#extend(topic, appended.open, entry);
      send.onAppended(appended);
    } catch (caught) {
      send.onFailed(HighwaterError.from(caught), 1);
    }
  }

  /** Appends all records of an entry to one exclusive batch, unless they need a lookup. */
  #appendAtomic(
    entry: BacklogEntry,
    first: ProducerRecord,
    plan: Omit<NewBatch, 'acks' | 'settings'>,
  ): void {
    const { send } = entry;
    const { records, acks, guard, wallMs } = send;
    try {
      const error = send.validate(first);
      if (error !== undefined) throw error;
      const topic = this.#resolveTopic(entry, first);
      if (topic === undefined) return this.#awaitMetadata(first, { send, next: 0, bytes: 0 });
      const partition = topic.partition(topic.choose(first, acks));
      if (
        records.some((other) => other.topic !== first.topic || other.partition !== first.partition)
      )
        throw invalidRequest(
          'all records of a batch with expectedOffset must have the same topic and partition',
        );
      const appended = this.#startBatch(
        partition,
        records,
        { acks, guard, ...plan, settings: topic.settings },
        wallMs,
      );
      this.#spend(records.length, appended.open.byteLength);
      send.onAppended(appended);
    } catch (caught) {
      send.onFailed(HighwaterError.from(caught), records.length);
    }
  }

  /** Appends to the partition's open batch, or starts a new one. */
  #append(
    topic: TopicPartitioner,
    record: ProducerRecord,
    terms: DeliveryTerms,
    wallMs: number,
  ): AppendResult {
    const number = topic.choose(record, terms.acks);
    const open = topic.open[number];
    const { targetBatchBytes, deliveryTimeoutMs } = this.#settings;
    const isExclusive = mayBeRefused(record, topic.settings, wallMs);
    const canJoin =
      open !== undefined &&
      !isExclusive &&
      open.byteLength < targetBatchBytes &&
      canShareBatch(open, terms, deliveryTimeoutMs);
    if (canJoin && open.tryAppend(record, wallMs)) return { open, index: open.recordCount - 1 };
    const partition = topic.partition(number);
    if (open !== undefined) {
      partition.updateSizeEstimate(open.batch);
      topic.onBatchClosed(number);
    }
    const { acks, guard, deadlineMs } = terms;
    const plan = {
      acks,
      guard,
      deadlineMs,
      isExclusive,
      expectedOffset: undefined,
      settings: topic.settings,
    };
    return this.#startBatch(partition, [record], plan, wallMs);
  }

  /**
   * The hot path of `sendBatch`: appends the entry's next records for as long as they certainly
   * belong in the same batch and the time slice lasts. Returns how many were appended.
   */
  #extend(topic: TopicPartitioner, open: OpenBatch, { send, next: from }: BacklogEntry): number {
    const { records, wallMs } = send;
    if (from === records.length) return 0;
    const number = open.partition.partition;
    if (topic.open[number] !== open) return 0;
    const before = open.byteLength;
    const bytesEnd = Math.min(this.#settings.targetBatchBytes, before + perSlice.bytes);
    const end = Math.min(records.length, from + perSlice.records);
    let next = from;
    try {
      for (; next < end && open.byteLength < bytesEnd; next++) {
        const record = records[next] as ProducerRecord;
        if (!topic.certainlyBelongsTo(number, record)) break;
        if (findRecordError(record) !== undefined || mayBeRefused(record, topic.settings, wallMs))
          break;
        if (!open.tryAppend(record, wallMs)) break;
      }
    } catch {
      // A record with a throwing getter throws again in `#appendRun`, which reports the error.
    }
    this.#spend(next - from, open.byteLength - before);
    return next - from;
  }

  /** Starts a batch with all of `records`, or throws RECORD_TOO_LARGE or INVALID_RECORD. */
  #startBatch(
    partition: PartitionProducer,
    records: readonly ProducerRecord[],
    { acks, guard, deadlineMs, isExclusive, expectedOffset, settings }: NewBatch,
    wallMs: number,
  ): AppendResult {
    const expectedBytes = Math.max(batchHeaderBytes, partition.expectedBytes);
    if (settings.compacts && records.some(isKeyless)) {
      // The cached policy may be outdated, and no broker sees this record to reveal that.
      this.#context.metadata.requestUpdate();
      const { code, reason } = missingKeyError(partition.topic.name);
      throw new HighwaterError(code, reason);
    }
    const maxBytes = settings.maxMessageBytes;
    const open = partition.begin({
      acks,
      guard,
      deadlineMs,
      waiters: new BatchWaiters(),
      isExclusive,
      expectedOffset,
      maxBytes,
      expectedBytes,
      memory: this.pool.acquireForBatch(expectedBytes),
      allocator: this.pool,
    });
    try {
      for (const record of records) {
        if (open.tryAppend(record, wallMs)) continue;
        // The cached limit may be outdated, and no broker sees this record to reveal that.
        this.#context.metadata.requestUpdate();
        throw tooLargeError(record, maxBytes);
      }
    } catch (caught) {
      partition.drop(open.batch);
      throw caught;
    }
    this.#incomplete.add(open.batch);
    this.#sender.watch(partition);
    partition.activate(open);
    return { open, index: 0 };
  }

  #spend(records: number, bytes: number): void {
    const micros = 1_000 * Math.max(records / perSlice.records, bytes / perSlice.bytes);
    if (!this.#lane.mustYield(micros) || this.#isYielding) return;
    this.#isYielding = true;
    this.#lane.soon(() => {
      this.#isYielding = false;
      this.#drain();
    });
  }

  #resolveTopic(
    { isLookedUp }: BacklogEntry,
    record: ProducerRecord,
  ): TopicPartitioner | undefined {
    return this.#backlog.pendingLookup(record) === undefined
      ? this.#topics.find(record, isLookedUp)
      : undefined;
  }

  #awaitMetadata(record: ProducerRecord, entry: BacklogEntry): void {
    const target = this.#backlog.pendingLookup(record) ?? this.#topics.lookupTarget(record);
    if (!this.#backlog.parkForLookup(target, entry)) return;
    void this.#lookUp(target);
    this.#sender.watch();
  }

  async #lookUp(target: LookupTarget): Promise<void> {
    const { deliveryTimeoutMs } = this.#settings;
    const error = await lookUpTopic(this.#context, target, deliveryTimeoutMs, this.#stop.signal);
    this.#backlog.completeLookup(target, error);
    this.#drain();
  }

  /** Rounded up, because V8 allocates fractional numbers on the heap. */
  #deadlineMs(): number {
    return Math.ceil(this.#clock.now() + this.#settings.deliveryTimeoutMs);
  }

  #wallMs(): number {
    return Math.floor(this.#clock.wall());
  }
}

function canShareBatch(
  batch: DeliveryTerms,
  terms: DeliveryTerms,
  deliveryTimeoutMs: number,
): boolean {
  const apartMs = Math.abs(terms.deadlineMs - batch.deadlineMs);
  const isSameGuard =
    batch.guard?.token === terms.guard?.token && batch.guard?.name === terms.guard?.name;
  // Negated, because two infinite deadlines differ by NaN.
  return (
    batch.acks === terms.acks && isSameGuard && !(apartMs > deliveryTimeoutMs * deadlineTolerance)
  );
}

/** Whether a record may break its topic's rules. It then gets its own batch, so that it fails alone. */
function mayBeRefused(record: ProducerRecord, settings: TopicSettings, wallMs: number): boolean {
  if (settings.compacts && isKeyless(record)) return true;
  const timestamp = timestampOf(record);
  const dueMs = dueMsOf(record);
  if (
    dueMs > wallMs &&
    dueMs - Math.min(timestamp ?? wallMs, wallMs) > (settings.maxJobAgeMs ?? Infinity)
  )
    return true;
  if (timestamp === undefined || timestamp === -1 || settings.usesLogAppendTime) return false;
  const { maxTimestampAheadMs: aheadMs, maxTimestampBehindMs: behindMs } = settings;
  return (
    timestamp - wallMs > aheadMs - Math.min(aheadMs, limits.maxTimestampAheadMs) / 2 ||
    wallMs - timestamp > behindMs - Math.min(behindMs / 2, transitMarginMs)
  );
}

function isKeyless({ key }: ProducerRecord): boolean {
  return key === undefined || key === null;
}

interface Flush {
  /** The flush waits for all batches with a lower serial number. */
  readonly below: number;
  readonly resolve: () => void;
}

/** Tracks the batches that have no outcome yet, for `flush`. */
class IncompleteBatches {
  readonly #batches = new SequenceMap<PendingBatch>();
  readonly #flushes: Flush[] = [];

  add(batch: PendingBatch): void {
    batch.serial = this.#batches.add(batch);
  }

  addedSince(batch: PendingBatch): number {
    return this.#batches.next - batch.serial - 1;
  }

  delete(batch: PendingBatch): void {
    if (batch.splits !== undefined && --batch.splits.unresolved > 0) return;
    this.#batches.take(batch.serial);
    const { oldest } = this.#batches;
    while (this.#flushes[0] !== undefined && this.#flushes[0].below <= oldest)
      this.#flushes.shift()?.resolve();
  }

  /** Resolves when all currently incomplete batches have completed. */
  awaitAll(): Promise<void> {
    if (this.#batches.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#flushes.push({ below: this.#batches.next, resolve }));
  }
}

export function bufferFullError(maxBytes: number): HighwaterError {
  return new HighwaterError(
    'OVERLOADED',
    `the producer's buffer is full (maxBufferBytes is ${maxBytes}); await send() or ready() before sending more`,
    { details: { maxBytes } },
  );
}
