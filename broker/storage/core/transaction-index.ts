/**
 * The transactions of one log, derived from its batches alone so that all replicas agree on them.
 *
 * A transaction is *open* from its first batch to its marker. It stays *unstable* until the high
 * watermark passes that marker, because until then a new leader may not have it. The last stable
 * offset (LSO) is the first offset of the oldest unstable transaction, or else the high watermark.
 */

import { binarySearch } from '../../../proto/model/primitives/binary-search.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import {
  isControl,
  isTransactional,
  type TransactionOutcome,
} from '../../../proto/records/control-batch.ts';
import { replacesMarkers } from '../../../proto/records/empty-batch.ts';

export interface OpenTransaction {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly firstOffset: number;
  /** The wall-clock time at which this replica appended or replayed the first batch. */
  readonly openedAtMs: number;
}

export interface EndedTransaction {
  readonly firstOffset: number;
  readonly markerOffset: number;
}

/** The producer's transactional batches from `firstOffset` to `markerOffset` are aborted. */
export interface AbortedTransaction extends EndedTransaction {
  readonly producerId: number;
  /** No transaction with a later marker starts below this offset, so a search can stop here. */
  readonly laterStart: number;
}

export interface TransactionSnapshot {
  /** Oldest first. */
  readonly open: readonly OpenTransaction[];
  /** The ended transactions that hold back the LSO, ordered by both of their offsets. */
  readonly unstable: readonly EndedTransaction[];
  /** Aborts that must be saved along with the snapshot. They are not part of its encoding. */
  readonly unsavedAborts: readonly AbortedTransaction[];
}

export class TransactionIndex {
  /** By producer ID, oldest first. */
  readonly #open: Map<number, OpenTransaction>;
  readonly #unstable: EndedTransaction[];
  #unsavedAborts: AbortedTransaction[];

  constructor(snapshot?: TransactionSnapshot) {
    this.#open = new Map(snapshot?.open.map((open) => [open.producerId, open]));
    this.#unstable = [...(snapshot?.unstable ?? [])];
    this.#unsavedAborts = [...(snapshot?.unsavedAborts ?? [])];
  }

  /** The open transactions by producer ID, oldest first. */
  get open(): ReadonlyMap<number, OpenTransaction> {
    return this.#open;
  }

  /** The aborts since the last saved snapshot, in marker order. */
  get unsavedAborts(): readonly AbortedTransaction[] {
    return this.#unsavedAborts;
  }

  lastStableOffset(highWatermark: number): number {
    const ended = this.#unstable.find(({ markerOffset }) => markerOffset >= highWatermark);
    return Math.min(highWatermark, this.#firstOpenOffset, ended?.firstOffset ?? Infinity);
  }

  /** The producer must have no open transaction. */
  begin(transaction: OpenTransaction): void {
    this.#open.set(transaction.producerId, transaction);
  }

  /** Applies a marker. It changes nothing if the producer has no open transaction. */
  end(producerId: number, markerOffset: number, outcome: TransactionOutcome): void {
    const firstOffset = this.#open.get(producerId)?.firstOffset;
    if (firstOffset === undefined) return;
    this.#open.delete(producerId);
    // A transaction that lies within this one can never be the oldest unstable one.
    while ((this.#unstable.at(-1)?.firstOffset ?? -1) > firstOffset) this.#unstable.pop();
    this.#unstable.push({ firstOffset, markerOffset });
    if (outcome === 'commit') return;
    const laterStart = Math.min(this.#firstOpenOffset, markerOffset + 1);
    this.#unsavedAborts.push({ producerId, firstOffset, markerOffset, laterStart });
  }

  /** Forgets the open transactions, whose batches so far compaction has already resolved. */
  forgetOpen(): void {
    this.#open.clear();
  }

  /** Forgets the transactions that have become stable. */
  onHighWatermark(highWatermark: number): void {
    const first = this.#unstable.findIndex(({ markerOffset }) => markerOffset >= highWatermark);
    if (first !== 0) this.#unstable.splice(0, first < 0 ? Infinity : first);
  }

  /** Forgets the aborts that were saved with the snapshot at `endOffset`. */
  onSaved(endOffset: number): void {
    this.#unsavedAborts = this.#unsavedAborts.filter(
      ({ markerOffset }) => markerOffset >= endOffset,
    );
  }

  snapshot(): TransactionSnapshot {
    return {
      open: [...this.#open.values()],
      unstable: [...this.#unstable],
      unsavedAborts: [...this.#unsavedAborts],
    };
  }

  get #firstOpenOffset(): number {
    const [oldest] = this.#open.values();
    return oldest?.firstOffset ?? Infinity;
  }
}

/** The aborted transactions that overlap an offset range, for classifying the batches in it. */
export class AbortedRanges {
  /** In offset order. The transactions of one producer never overlap. */
  readonly #byProducer = new Map<number, AbortedTransaction[]>();

  /** Selects the range [from, to) from aborts in marker order, reading no more than it needs. */
  constructor(aborts: Iterable<AbortedTransaction>, from: number, to: number) {
    for (const aborted of aborts) {
      if (aborted.markerOffset >= from && aborted.firstOffset < to) {
        const earlier = this.#byProducer.get(aborted.producerId);
        if (earlier === undefined) this.#byProducer.set(aborted.producerId, [aborted]);
        else earlier.push(aborted);
      }
      if (aborted.laterStart >= to) break;
    }
  }

  get isEmpty(): boolean {
    return this.#byProducer.size === 0;
  }

  /** In marker order. */
  list(): AbortedTransaction[] {
    return [...this.#byProducer.values()].flat().sort((a, b) => a.markerOffset - b.markerOffset);
  }

  /** The aborted transaction to which a data batch belongs, if any. */
  find(
    batch: Pick<BatchHeader, 'attributes' | 'producerId' | 'baseOffset'>,
  ): AbortedTransaction | undefined {
    const aborts = isTransactional(batch) ? this.#byProducer.get(batch.producerId) : undefined;
    const next = aborts?.[firstMarkerFrom(aborts, batch.baseOffset + 1)];
    return next !== undefined && next.firstOffset <= batch.baseOffset ? next : undefined;
  }
}

export const noAborts = new AbortedRanges([], 0, 0);

/** Binary search for the index of the first transaction whose marker is at or above `from`. */
export function firstMarkerFrom(ended: readonly EndedTransaction[], from: number): number {
  return binarySearch(ended.length, (at) => (ended[at]?.markerOffset ?? 0) < from);
}

/**
 * True if appending `batches` would leave a transaction open for good: the leader has compacted
 * past it, and may have dropped the marker that says whether this replica's part is committed.
 */
export function missesMarker(
  open: readonly OpenTransaction[],
  batches: Iterable<BatchHeader>,
): boolean {
  const producers = new Set(open.map(({ producerId }) => producerId));
  for (const batch of batches) {
    if (isControl(batch)) producers.delete(batch.producerId);
    else if (isTransactional(batch)) producers.add(batch.producerId);
    else if (replacesMarkers(batch) && producers.size > 0) return true;
  }
  return false;
}
