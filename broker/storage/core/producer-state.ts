/**
 * Idempotent producer state. Remembers each producer's latest batches, so that a retry gets the
 * original offset instead of being appended twice (rules remember-five-batches, reject-sequence-gaps and
 * producer-state-follows-log).
 *
 * The remembered batches are derived from the log alone, so all replicas and replays agree on them.
 * Producers expire by *log time*, the largest timestamp seen so far, and the least recently active
 * are evicted when there are too many.
 *
 * One batch can advance log time by years. A producer's age therefore counts from no earlier than
 * the wall-clock time of its last append, so that a prompt retry still finds it.
 *
 * A producer with an open transaction neither expires nor is evicted.
 *
 * To save memory, a producer's state is packed from an object into bytes, which can be freed once a snapshot
 * has saved them. `log/producer-memory.ts` decides when. Sequence checks give the same result in every form
 * (rule memory-changes-no-verdict).
 */

import { limits } from '../../../proto/model/limits/limits.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import {
  decodeMarker,
  isControl,
  type TransactionMarker,
} from '../../../proto/records/control-batch.ts';
import { replacesMarkers } from '../../../proto/records/empty-batch.ts';
import {
  abortedOffset,
  noProducers,
  type PackedProducers,
  PackedProducerTable,
  type ProducerEntry,
  packProducers,
  type RememberedBatch,
  unpackProducers,
} from './packed-producers.ts';
import { TransactionIndex, type TransactionSnapshot } from './transaction-index.ts';

/** Sequence numbers wrap from 2^31 - 1 to 0. */
const sequenceModulus = 2 ** 31;

/** Above this many producer objects in one log, all are packed into bytes. */
const maxRecentProducers = 4_096;

/** The heap of a producer object, or of an abort while it is being saved. */
const objectBytes = 400;

/** The header fields that matter for idempotence. `producerId` is -1 if it is not used. */
export interface ProducerBatch {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  /** Also the difference between the batch's first and last sequence. */
  readonly lastOffsetDelta: number;
  readonly baseOffset: number;
  readonly maxTimestamp: number;
  /** Absent means that no attribute is set. */
  readonly attributes?: number;
  /** Accepts any sequence from a producer that the log does not know, as Kafka's clients expect. */
  readonly mayResume?: boolean;
}

export interface ProducerSnapshot {
  /** The state covers exactly the batches below this offset. */
  readonly endOffset: number;
  readonly largestTimestamp: number;
  /** Ordered from least to most recently written, which is the eviction order. */
  readonly producers: PackedProducers;
  /** Absent if the log has never held a transaction. */
  readonly transactions?: TransactionSnapshot | undefined;
}

/** A producer's state in one partition, as Kafka's DescribeProducers reports it. */
export interface ProducerDescription {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** -1 if the producer has written nothing in this epoch. */
  readonly lastSequence: number;
  readonly lastTimestamp: number;
  /** The first offset of its open transaction. */
  readonly transactionStart: number | undefined;
}

/** The result of the sequence check (rules remember-five-batches and reject-sequence-gaps). */
export type SequenceVerdict =
  | { readonly kind: 'fresh' }
  | { readonly kind: 'duplicate'; readonly baseOffset: Offset; readonly endOffset: Offset }
  | { readonly kind: 'rejected'; readonly code: ProducerRejection };

export type ProducerRejection =
  | 'OUT_OF_ORDER_SEQUENCE'
  | 'DUPLICATE_SEQUENCE'
  | 'SEQUENCE_REUSED'
  | 'PRODUCER_FENCED'
  | 'UNKNOWN_PRODUCER'
  | 'INVALID_TRANSACTION_STATE'
  | 'CONCURRENT_TRANSACTIONS';

export interface ProducerStateSettings {
  readonly expiryMs: number;
  readonly maxProducers: number;
  /** A secret for the hash tables. Needed if `maxProducers` is large. */
  readonly hashSeed?: number;
}

export type SavedProducers = Pick<
  PackedProducerTable,
  'onSaved' | 'release' | 'releaseFilter' | 'isReleased' | 'cachedBytes' | 'filterBytes'
>;

/** The verdict on a new batch, and on every batch without a producer ID. */
export const fresh: SequenceVerdict = { kind: 'fresh' };

/** Owned by one log, and rebuilt after a crash from a snapshot plus the later batches. */
export class ProducerState {
  readonly #settings: ProducerStateSettings;
  /**
   * Each producer is in exactly one of these four. The first three are in the order of last writes,
   * and `#saved` is the start of the latest snapshot.
   */
  #saved: PackedProducerTable;
  #packed: PackedProducerTable;
  readonly #recent = new Map<number, KnownProducer>();
  readonly #inTransaction = new Map<number, KnownProducer>();
  #transactions: TransactionIndex | undefined;
  /** The producer of the last batch, which usually sends the next one too. */
  #latest: KnownProducer | undefined;
  #largestTimestamp: number;

  constructor(settings: ProducerStateSettings, snapshot?: ProducerSnapshot) {
    this.#settings = settings;
    this.#largestTimestamp = snapshot?.largestTimestamp ?? -1;
    this.#saved = this.#toTable(snapshot?.producers ?? noProducers);
    this.#packed = this.#toTable(noProducers);
    if (snapshot?.transactions === undefined) return;
    this.#transactions = new TransactionIndex(snapshot.transactions);
    for (const { producerId, producerEpoch } of snapshot.transactions.open)
      this.#store(this.#find(producerId) ?? new KnownProducer(producerId, producerEpoch));
  }

  /** Undefined if the log has never held a transaction. */
  get transactions(): TransactionIndex | undefined {
    return this.#transactions;
  }

  get isEmpty(): boolean {
    return this.#count + this.#inTransaction.size === 0;
  }

  /** The producers that came with the latest snapshot, which is the constructor's at first. */
  get saved(): SavedProducers {
    return this.#saved;
  }

  /** The heap that `pack` would free. */
  get recentBytes(): number {
    return objectBytes * this.#recent.size;
  }

  /** The memory that only a saved snapshot frees. */
  get unsavedBytes(): number {
    const aborts = this.#transactions?.unsavedAborts.length ?? 0;
    return this.#saved.unsavedBytes + this.#packed.unsavedBytes + objectBytes * aborts;
  }

  /** Turns the objects of all producers without an open transaction into bytes. */
  pack(): void {
    for (const producer of this.#recent.values()) this.#packed.add(toEntry(producer));
    this.#recent.clear();
    this.#latest = undefined;
  }

  /** The producer's latest epoch, unless it is unknown or has expired. */
  epochOf(producerId: number): number | undefined {
    return this.#findUnexpired(producerId)?.epoch;
  }

  describe(): ProducerDescription[] {
    return Array.from(
      unpackProducers(this.#packUnexpired().all),
      ({ producerId, epoch, lastTimestamp, batches }) => ({
        producerId,
        producerEpoch: epoch,
        lastSequence: batches.at(-1)?.lastSequence ?? -1,
        lastTimestamp,
        transactionStart: this.#transactions?.open.get(producerId)?.firstOffset,
      }),
    );
  }

  /** Validates a batch's epoch and sequence without changing any state. Ignores its base offset. */
  check(batch: ProducerBatch): SequenceVerdict {
    if (batch.producerId < 0) return fresh;
    const entry = batch.mayResume
      ? this.#find(batch.producerId)
      : this.#findUnexpired(batch.producerId);
    if (entry === undefined && batch.mayResume) return fresh;
    if (entry === undefined) return batch.baseSequence === 0 ? fresh : reject('UNKNOWN_PRODUCER');
    if (batch.producerEpoch < entry.epoch) return reject('PRODUCER_FENCED');
    // A marker ends everything since the transaction's first batch, so nothing else may come between.
    const isOpen = this.#isOpen(batch.producerId);
    if (batch.producerEpoch > entry.epoch)
      return isOpen ? reject('CONCURRENT_TRANSACTIONS') : checkSequence([], batch);
    const verdict = entry.isContinuedBy(batch) ? fresh : checkSequence(entry.batches(), batch);
    const isOutside = isOpen && verdict.kind === 'fresh' && !belongsToTransaction(batch);
    return isOutside ? reject('INVALID_TRANSACTION_STATE') : verdict;
  }

  /** Records any batch of the log. Returns false, changing nothing, for a malformed marker. */
  applyBatch(bytes: Buffer, header: BatchHeader, appendTimeMs: number): boolean {
    if (isControl(header)) {
      const marker = decodeMarker(bytes, header);
      if (marker !== undefined) this.#applyMarker(marker, header.baseOffset, appendTimeMs);
      return marker !== undefined;
    }
    // Only a replay from a snapshot that is older than the compaction finds a transaction open here.
    if (replacesMarkers(header)) this.#forgetOpenTransactions();
    this.apply(header, appendTimeMs);
    return true;
  }

  /**
   * Records an appended data batch. Followers and recovery call this without `check`. A replay
   * passes the current wall-clock time, since the original append time is unknown.
   */
  apply(batch: ProducerBatch, appendTimeMs: number): void {
    // A topic may allow timestamps far in the future, and one of those must not expire every producer.
    const logTime = Math.min(
      batch.maxTimestamp,
      Math.floor(appendTimeMs) + limits.maxTimestampAheadMs,
    );
    if (logTime > this.#largestTimestamp) this.#largestTimestamp = logTime;
    if (batch.producerId < 0) return;
    const before = this.#find(batch.producerId);
    const isSame = before !== undefined && continuesSequence(before, batch);
    const producer = isSame ? before : new KnownProducer(batch.producerId, batch.producerEpoch);
    producer.lastTimestamp = Math.max(this.#largestTimestamp, appendTimeMs);
    producer.remember({
      firstSequence: batch.baseSequence,
      lastSequence: sequenceAfter(batch.baseSequence, batch.lastOffsetDelta),
      baseOffset: batch.baseOffset,
      lastOffset: batch.baseOffset + batch.lastOffsetDelta,
    });
    const begins = belongsToTransaction(batch) && !this.#isOpen(batch.producerId);
    if (begins) {
      const { producerId, producerEpoch, baseOffset: firstOffset } = batch;
      this.#transactions ??= new TransactionIndex();
      this.#transactions.begin({
        producerId,
        producerEpoch,
        firstOffset,
        openedAtMs: appendTimeMs,
      });
    }
    if (begins || producer !== this.#latest) this.#store(producer);
  }

  /**
   * Returns a snapshot for a log that ends at `endOffset`, without expired producers. From now on the
   * state depends on no earlier snapshot.
   */
  snapshot(endOffset: number): ProducerSnapshot {
    const { all, packed } = this.#packUnexpired();
    this.#saved = this.#toTable(packed);
    this.#packed = this.#toTable(noProducers);
    return {
      endOffset,
      largestTimestamp: this.#largestTimestamp,
      producers: all,
      transactions: this.#transactions?.snapshot(),
    };
  }

  /** A snapshot of only the remembered batches below `endOffset`, for the most recent producers. */
  snapshotBelow(endOffset: number, maxProducers: number): ProducerSnapshot {
    const entries = Array.from(unpackProducers(this.#packUnexpired().all), (entry) => ({
      ...entry,
      batches: entry.batches.filter(({ lastOffset }) => lastOffset < endOffset),
    })).filter(({ batches }) => batches.length > 0);
    return {
      endOffset,
      largestTimestamp: this.#largestTimestamp,
      producers: packProducers(entries.slice(-maxProducers)),
    };
  }

  /** A marker has no sequence: the producer's next batch continues, or starts the marker's epoch. */
  #applyMarker(marker: TransactionMarker, markerOffset: number, appendTimeMs: number): void {
    const { producerId, producerEpoch, outcome } = marker;
    this.#transactions ??= new TransactionIndex();
    const open = this.#transactions.open.get(producerId);
    this.#transactions.end(producerId, markerOffset, outcome);
    const before = this.#find(producerId);
    const producer =
      before?.epoch === producerEpoch ? before : new KnownProducer(producerId, producerEpoch);
    if (outcome === 'abort' && open !== undefined) producer.abortFrom(open.firstOffset);
    producer.lastTimestamp = Math.max(this.#largestTimestamp, appendTimeMs);
    this.#store(producer);
  }

  #forgetOpenTransactions(): void {
    this.#transactions?.forgetOpen();
    for (const producer of [...this.#inTransaction.values()]) this.#store(producer);
  }

  /** Files the producer as the most recent writer. */
  #store(producer: KnownProducer): void {
    const { producerId } = producer;
    this.#latest = producer;
    // Delete before inserting, to keep the map ordered by last write.
    if (!this.#recent.delete(producerId) && !this.#inTransaction.delete(producerId)) {
      this.#packed.remove(producerId);
      this.#saved.remove(producerId);
    }
    (this.#isOpen(producerId) ? this.#inTransaction : this.#recent).set(producerId, producer);
    if (this.#count > this.#settings.maxProducers) this.#evictOldest();
    if (this.#recent.size > maxRecentProducers) this.pack();
  }

  #isOpen(producerId: number): boolean {
    return this.#transactions?.open.has(producerId) === true;
  }

  /** The number of producers that may be evicted. */
  get #count(): number {
    return this.#saved.count + this.#packed.count + this.#recent.size;
  }

  /** `packed` is the start of `all`, up to the first producer that is an object. */
  #packUnexpired(): Record<'all' | 'packed', PackedProducers> {
    for (const [id] of this.#recent) if (this.#findUnexpired(id) === undefined) this.#forget(id);
    const sinceMs = this.#largestTimestamp - this.#settings.expiryMs;
    const [saved, later] = [this.#saved.select(sinceMs), this.#packed.select(sinceMs)];
    const objects = packProducers(
      [...this.#recent.values(), ...this.#inTransaction.values()].map(toEntry),
    );
    const bytes = Buffer.concat([...saved.runs, ...later.runs, objects.bytes]);
    const count = saved.count + later.count;
    return {
      all: { count: count + objects.count, bytes },
      packed: { count, bytes: bytes.subarray(0, bytes.length - objects.bytes.length) },
    };
  }

  #toTable(producers: PackedProducers): PackedProducerTable {
    return new PackedProducerTable(producers, this.#settings.hashSeed ?? 0);
  }

  #findUnexpired(producerId: number): KnownProducer | undefined {
    const entry = this.#find(producerId);
    if (entry === undefined) return undefined;
    const expired = entry.lastTimestamp + this.#settings.expiryMs < this.#largestTimestamp;
    return expired && !this.#isOpen(producerId) ? undefined : entry;
  }

  #find(producerId: number): KnownProducer | undefined {
    if (this.#latest?.producerId === producerId) return this.#latest;
    return (
      this.#recent.get(producerId) ??
      this.#inTransaction.get(producerId) ??
      fromEntry(this.#packed.find(producerId) ?? this.#saved.find(producerId))
    );
  }

  #evictOldest(): void {
    const table = this.#saved.count > 0 ? this.#saved : this.#packed;
    if (table.count > 0) return table.removeOldest();
    const [oldest] = this.#recent.keys();
    if (oldest !== undefined) this.#forget(oldest);
  }

  #forget(producerId: number): void {
    this.#recent.delete(producerId);
    if (this.#latest?.producerId === producerId) this.#latest = undefined;
  }
}

function belongsToTransaction({ attributes = 0 }: ProducerBatch): boolean {
  return (attributes & attributeBits.transactional) !== 0;
}

/**
 * False if the sequence restarts, in a new epoch or because the leader had forgotten the producer.
 * Decided from the batch rather than from time, since replicas expire producers at different
 * moments.
 */
function continuesSequence(before: KnownProducer, batch: ProducerBatch): boolean {
  if (before.epoch !== batch.producerEpoch) return false;
  return batch.baseSequence !== 0 || before.batches().at(-1)?.lastSequence === sequenceModulus - 1;
}

function fromEntry(entry: ProducerEntry | undefined): KnownProducer | undefined {
  if (entry === undefined) return undefined;
  const producer = new KnownProducer(entry.producerId, entry.epoch);
  producer.lastTimestamp = entry.lastTimestamp;
  for (const batch of entry.batches) producer.remember(batch);
  return producer;
}

function toEntry(producer: KnownProducer): ProducerEntry {
  const { producerId, epoch, lastTimestamp } = producer;
  return { producerId, epoch, lastTimestamp, batches: producer.batches() };
}

/** Within one producer epoch, a batch is a duplicate, the next in sequence, or an error. */
function checkSequence(
  remembered: readonly RememberedBatch[],
  batch: ProducerBatch,
): SequenceVerdict {
  const lastSequence = sequenceAfter(batch.baseSequence, batch.lastOffsetDelta);
  // librdkafka and kafkajs give the sequence of an aborted, unacknowledged batch to new records.
  const isReused = remembered.some(
    (known) => known.firstSequence === batch.baseSequence && known.baseOffset === abortedOffset,
  );
  if (isReused) return reject('SEQUENCE_REUSED');
  const duplicate = remembered.find(
    (known) => known.firstSequence === batch.baseSequence && known.lastSequence === lastSequence,
  );
  if (duplicate !== undefined) {
    const { baseOffset, lastOffset } = duplicate;
    return { kind: 'duplicate', baseOffset: offset(baseOffset), endOffset: offset(lastOffset + 1) };
  }

  const last = remembered.at(-1);
  if (last === undefined) return batch.baseSequence === 0 ? fresh : reject('OUT_OF_ORDER_SEQUENCE');
  if (batch.baseSequence === sequenceAfter(last.lastSequence, 1)) return fresh;
  // Sequences wrap, so treat half of the range as the past. Only a few batches are ever in flight.
  const behind = (last.lastSequence - lastSequence + sequenceModulus) % sequenceModulus;
  return reject(behind < sequenceModulus / 2 ? 'DUPLICATE_SEQUENCE' : 'OUT_OF_ORDER_SEQUENCE');
}

export function sequenceAfter(sequence: number, count: number): number {
  return (sequence + count) % sequenceModulus;
}

function reject(code: ProducerRejection): SequenceVerdict {
  return { kind: 'rejected', code };
}

const fieldsPerBatch = 4;
const ringSize = limits.producerBatchesRemembered;
const emptyRing: readonly number[] = Array.from({ length: ringSize * fieldsPerBatch }, () => 0);

/**
 * The recent batches of one producer in one epoch (rule remember-five-batches). Stored as plain numbers and updated
 * in place: with many partitions, per-batch objects would live long enough to be promoted by the
 * GC.
 */
class KnownProducer {
  readonly producerId: number;
  readonly epoch: number;
  /** See `ProducerEntry.lastTimestamp`. */
  lastTimestamp = -1;
  #count = 0;
  /** A ring buffer of the latest batches. */
  readonly #ring = emptyRing.slice();

  constructor(producerId: number, epoch: number) {
    this.producerId = producerId;
    this.epoch = epoch;
  }

  /** Adds a batch, overwriting the oldest once the ring is full. */
  remember(batch: RememberedBatch): void {
    const at = (this.#count++ % ringSize) * fieldsPerBatch;
    this.#ring[at] = batch.firstSequence;
    this.#ring[at + 1] = batch.lastSequence;
    this.#ring[at + 2] = batch.baseOffset;
    this.#ring[at + 3] = batch.lastOffset;
  }

  /** Recognizes the usual batch without allocating: the next in sequence, and like no remembered one. */
  isContinuedBy({ baseSequence }: ProducerBatch): boolean {
    const ring = this.#ring;
    const count = Math.min(this.#count, ringSize);
    for (let index = 0; index < count; index++)
      if (ring[index * fieldsPerBatch] === baseSequence) return false;
    return (
      count > 0 && ring[((this.#count - 1) % ringSize) * fieldsPerBatch + 1] === baseSequence - 1
    );
  }

  /** Marks the batches from `firstOffset` on as aborted. */
  abortFrom(firstOffset: number): void {
    for (let at = 2; at < this.#ring.length; at += fieldsPerBatch)
      if ((this.#ring[at] ?? 0) >= firstOffset) this.#ring[at] = abortedOffset;
  }

  /** Oldest first. */
  batches(): RememberedBatch[] {
    const batches: RememberedBatch[] = [];
    for (let index = Math.max(0, this.#count - ringSize); index < this.#count; index++) {
      const at = (index % ringSize) * fieldsPerBatch;
      batches.push({
        firstSequence: this.#ring[at] ?? 0,
        lastSequence: this.#ring[at + 1] ?? 0,
        baseOffset: this.#ring[at + 2] ?? 0,
        lastOffset: this.#ring[at + 3] ?? 0,
      });
    }
    return batches;
  }
}
