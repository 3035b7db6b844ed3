/**
 * Idempotence: which batches of which producer the log holds, so that a retry is answered with the
 * offset of its first copy instead of being appended again (rules B6.2 to B6.4).
 *
 * What is remembered of a producer is a pure function of the log: every replica that has the same
 * batches knows the same of it, by replay as well, and the leader's check only reads it. Producers are
 * forgotten by the time in the log; and, when there are too many, in the order of their last batch.
 *
 * The time in the log is the largest timestamp so far, and one batch may move it by years. So it counts
 * for a producer from when its last batch was taken, whatever the records said by then: a retry comes
 * soon after that, and has to find the producer here.
 *
 * Invariant: per producer the remembered batches are those last appended, oldest first, of one run of sequences.
 */
import { PackedProducerTable } from './earlier-producers.ts';
import { KnownProducer, type RememberedBatch } from './known-producer.ts';
import {
  noProducers,
  type PackedProducers,
  type ProducerEntry,
  packProducers,
} from './packed-producers.ts';
import { everyRule, type LogRules } from './rules.ts';

/** Sequences go from 0 to 2^31 - 1 and begin again at 0. */
const sequenceModulus = 2 ** 31;

/** Producers of one log that are objects; with one more all are packed. */
const recentMax = 4_096;

/** What of a batch matters for idempotence; `producerId` -1 for a producer without. */
export interface ProducerBatch {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  /** Offsets that the batch spans, less one; its sequences span as many. */
  readonly lastOffsetDelta: number;
  readonly baseOffset: number;
  readonly maxTimestamp: number;
}

/** The whole state at one offset, as plain data for a snapshot. */
export interface ProducerSnapshot {
  /** The state covers exactly the batches below this offset. */
  readonly endOffset: number;
  readonly largestTimestamp: number;
  /** In the order of their last batch, which is the order in which they may be forgotten. */
  readonly producers: PackedProducers;
}

/** What the leader does with a batch that a producer sent. */
export type SequenceVerdict =
  | { readonly kind: 'append' }
  | { readonly kind: 'duplicate'; readonly batch: RememberedBatch }
  | {
      readonly kind: 'reject';
      readonly code:
        | 'OUT_OF_ORDER_SEQUENCE'
        | 'DUPLICATE_SEQUENCE'
        | 'PRODUCER_FENCED'
        | 'UNKNOWN_PRODUCER';
    };

/** Bounds of the state: by log time and by number. */
export interface ProducerStateSettings {
  readonly expiryMs: number;
  readonly maxProducers: number;
  readonly rules?: LogRules;
}

const append: SequenceVerdict = { kind: 'append' };

/** Mutable: owned by one partition log; lost in a crash and rebuilt from snapshot and log. */
export class ProducerState {
  readonly #settings: ProducerStateSettings;
  readonly #rules: LogRules;
  /** Each producer is in one of the two, and the last batches of the earlier ones came first. */
  #earlier: PackedProducerTable;
  readonly #recent = new Map<number, KnownProducer>();
  /** Whose batch was the last, unless it is forgotten: mostly the next one is its too. */
  #latest: KnownProducer | undefined;
  #largestTimestamp: number;

  constructor(settings: ProducerStateSettings, snapshot?: ProducerSnapshot) {
    this.#settings = settings;
    this.#rules = settings.rules ?? everyRule;
    this.#largestTimestamp = snapshot?.largestTimestamp ?? -1;
    this.#earlier = new PackedProducerTable(snapshot?.producers ?? noProducers);
  }

  /** Decides about a batch before it is appended. Its own base offset does not matter yet. */
  check(batch: ProducerBatch): SequenceVerdict {
    if (batch.producerId < 0) return append;
    const entry = this.#live(batch.producerId);
    if (entry === undefined) {
      const isFirst = batch.baseSequence === 0 || !this.#rules.knowsProducers;
      return isFirst ? append : refuse('UNKNOWN_PRODUCER');
    }
    const isFenced = batch.producerEpoch < entry.epoch;
    if (isFenced) return this.#rules.fencesProducers ? refuse('PRODUCER_FENCED') : append;
    if (batch.producerEpoch > entry.epoch) {
      return batch.baseSequence === 0 ? append : refuse('OUT_OF_ORDER_SEQUENCE');
    }
    const verdict = checkSequence(entry.batches(), batch);
    return verdict.kind === 'reject' && !this.#rules.refusesGaps ? append : verdict;
  }

  /**
   * Takes note of a batch that the log now holds, at the time of the wall clock; a replay does not know when
   * that was, and says that it is now. Followers and recovery do so without a check.
   */
  apply(batch: ProducerBatch, takenMs: number): void {
    if (batch.maxTimestamp > this.#largestTimestamp) this.#largestTimestamp = batch.maxTimestamp;
    if (batch.producerId < 0) return;
    const before = this.#known(batch.producerId);
    const isSame = before !== undefined && goesOn(before, batch) && this.#rules.remembersFive;
    const producer = isSame ? before : new KnownProducer(batch.producerId, batch.producerEpoch);
    producer.lastTimestamp = Math.max(this.#largestTimestamp, takenMs);
    producer.remember({
      firstSequence: batch.baseSequence,
      lastSequence: sequenceAfter(batch.baseSequence, batch.lastOffsetDelta),
      baseOffset: batch.baseOffset,
      lastOffset: batch.baseOffset + batch.lastOffsetDelta,
    });
    if (producer === this.#latest) return;
    this.#latest = producer;
    // Removed first, so that the map's order is the order of last batches.
    if (!this.#recent.delete(batch.producerId)) this.#earlier.remove(batch.producerId);
    this.#recent.set(batch.producerId, producer);
    if (this.#count > this.#settings.maxProducers) this.#forgetOldest();
    if (this.#recent.size > recentMax) this.#packRecent();
  }

  /** The state as plain data; `endOffset` is the log end that it covers. */
  snapshot(endOffset: number): ProducerSnapshot {
    for (const [id] of this.#recent) if (this.#live(id) === undefined) this.#forget(id);
    const sinceMs = this.#largestTimestamp - this.#settings.expiryMs;
    const producers = this.#packed(sinceMs);
    // Those that have expired leave the memory too.
    if (producers.count < this.#count)
      this.#earlier = new PackedProducerTable(this.#earlier.packWith(noProducers, sinceMs));
    return { endOffset, largestTimestamp: this.#largestTimestamp, producers };
  }

  get #count(): number {
    return this.#earlier.count + this.#recent.size;
  }

  #packed(sinceMs: number): PackedProducers {
    return this.#earlier.packWith(packProducers([...this.#recent.values()].map(entryOf)), sinceMs);
  }

  #packRecent(): void {
    this.#earlier = new PackedProducerTable(this.#packed(Number.NEGATIVE_INFINITY));
    this.#recent.clear();
    this.#latest = undefined;
  }

  /** The entry of a producer that log time has not expired. */
  #live(producerId: number): KnownProducer | undefined {
    const entry = this.#known(producerId);
    if (entry === undefined) return undefined;
    const expired = entry.lastTimestamp + this.#settings.expiryMs < this.#largestTimestamp;
    return expired ? undefined : entry;
  }

  #known(producerId: number): KnownProducer | undefined {
    if (this.#latest?.producerId === producerId) return this.#latest;
    return this.#recent.get(producerId) ?? knownOf(this.#earlier.find(producerId));
  }

  #forgetOldest(): void {
    if (this.#earlier.count > 0) {
      this.#earlier.removeOldest();
      return;
    }
    const [oldest] = this.#recent.keys();
    if (oldest !== undefined) this.#forget(oldest);
  }

  #forget(producerId: number): void {
    this.#recent.delete(producerId);
    if (this.#latest?.producerId === producerId) this.#latest = undefined;
  }
}

/**
 * False where the sequences begin anew: in another epoch, or in the same for a leader that had forgotten the producer.
 * Told from the batch and not by the time, since each replica lets go of what has expired at its own moment.
 */
function goesOn(before: KnownProducer, batch: ProducerBatch): boolean {
  if (before.epoch !== batch.producerEpoch) return false;
  return batch.baseSequence !== 0 || before.batches().at(-1)?.lastSequence === sequenceModulus - 1;
}

function knownOf(entry: ProducerEntry | undefined): KnownProducer | undefined {
  if (entry === undefined) return undefined;
  const producer = new KnownProducer(entry.producerId, entry.epoch);
  producer.lastTimestamp = entry.lastTimestamp;
  for (const batch of entry.batches) producer.remember(batch);
  return producer;
}

function entryOf(producer: KnownProducer): ProducerEntry {
  const { producerId, epoch, lastTimestamp } = producer;
  return { producerId, epoch, lastTimestamp, batches: producer.batches() };
}

/** Same producer, same epoch: a copy of a remembered batch, the next one, or neither. */
function checkSequence(
  remembered: readonly RememberedBatch[],
  batch: ProducerBatch,
): SequenceVerdict {
  const lastSequence = sequenceAfter(batch.baseSequence, batch.lastOffsetDelta);
  const copy = remembered.find(
    (known) => known.firstSequence === batch.baseSequence && known.lastSequence === lastSequence,
  );
  if (copy !== undefined) return { kind: 'duplicate', batch: copy };

  const last = remembered.at(-1);
  if (last === undefined || batch.baseSequence === sequenceAfter(last.lastSequence, 1)) {
    return append;
  }
  // Half of the circle counts as the past: in flight are at most a few batches.
  const behind = (last.lastSequence - lastSequence + sequenceModulus) % sequenceModulus;
  return refuse(behind < sequenceModulus / 2 ? 'DUPLICATE_SEQUENCE' : 'OUT_OF_ORDER_SEQUENCE');
}

function sequenceAfter(sequence: number, count: number): number {
  return (sequence + count) % sequenceModulus;
}

function refuse(code: Extract<SequenceVerdict, { kind: 'reject' }>['code']): SequenceVerdict {
  return { kind: 'reject', code };
}
