/**
 * The compact form of producer state, used both in snapshots and in memory. Entries are big-endian
 * and ordered from least to most recently written.
 *
 * | bytes | field |
 * |---|---|
 * | 8, 2, 8, 1 | producer ID, epoch, last timestamp, number of batches; then for each: |
 * | 4, 4, 8, 8 | first and last sequence, base and last offset |
 *
 * An application that creates a producer per record leaves 100,000 dead ones in every log. As
 * objects they would take eight times the memory, and a third of a second per load or unload.
 */

import { binarySearch } from '../../../proto/model/binary-search.ts';
import { shrinkToFit } from '../../../proto/model/buffer-retention.ts';
import { readInt64, writeInt64 } from '../../../proto/records/int64.ts';

/** Replaces the base offset of a batch whose transaction was aborted. */
export const abortedOffset = -1;

/** One of a producer's recent batches, kept to recognize retries. */
export interface RememberedBatch {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
}

export interface ProducerEntry {
  readonly producerId: number;
  readonly epoch: number;
  /** The later of log time and wall-clock time when the producer's last batch was appended. */
  readonly lastTimestamp: number;
  /** Up to `limits.producerBatchesRemembered`, oldest first. None if a marker began the epoch. */
  readonly batches: readonly RememberedBatch[];
}

/** Immutable. */
export interface PackedProducers {
  readonly count: number;
  readonly bytes: Buffer;
}

const entryBytes = 19;
const batchBytes = 24;

export const noProducers: PackedProducers = { count: 0, bytes: Buffer.alloc(0) };

export function packProducers(entries: readonly ProducerEntry[]): PackedProducers {
  let size = 0;
  for (const entry of entries) size += entryBytes + batchBytes * entry.batches.length;
  const bytes = Buffer.allocUnsafe(size);
  let at = 0;
  for (const entry of entries) {
    writeInt64(bytes, entry.producerId, at);
    bytes.writeInt16BE(entry.epoch, at + 8);
    writeInt64(bytes, entry.lastTimestamp, at + 10);
    bytes[at + 18] = entry.batches.length;
    at += entryBytes;
    for (const batch of entry.batches) {
      bytes.writeInt32BE(batch.firstSequence, at);
      bytes.writeInt32BE(batch.lastSequence, at + 4);
      writeInt64(bytes, batch.baseOffset, at + 8);
      writeInt64(bytes, batch.lastOffset, at + 16);
      at += batchBytes;
    }
  }
  return { count: entries.length, bytes };
}

export function* unpackProducers({ bytes }: PackedProducers): Generator<ProducerEntry> {
  for (let at = 0; at < bytes.length; at = entryEnd(bytes, at)) yield entryAt(bytes, at);
}

/** Whether the length of the bytes matches the counts in them. */
export function isWellFormed({ count, bytes }: PackedProducers): boolean {
  let at = 0;
  for (let left = count; left > 0; left--) {
    if (at + entryBytes > bytes.length) return false;
    at = entryEnd(bytes, at);
  }
  return at === bytes.length;
}

function entryAt(bytes: Buffer, at: number): ProducerEntry {
  const batches: RememberedBatch[] = [];
  for (let batch = at + entryBytes; batch < entryEnd(bytes, at); batch += batchBytes) {
    batches.push({
      firstSequence: bytes.readInt32BE(batch),
      lastSequence: bytes.readInt32BE(batch + 4),
      baseOffset: readTrustedInt64(bytes, batch + 8),
      lastOffset: readTrustedInt64(bytes, batch + 16),
    });
  }
  return {
    producerId: producerIdAt(bytes, at),
    epoch: bytes.readInt16BE(at + 8),
    lastTimestamp: lastTimestampAt(bytes, at),
    batches,
  };
}

function entryEnd(bytes: Buffer, at: number): number {
  return at + entryBytes + batchBytes * (bytes[at + 18] ?? 0);
}

function producerIdAt(bytes: Buffer, at: number): number {
  return readTrustedInt64(bytes, at);
}

function lastTimestampAt(bytes: Buffer, at: number): number {
  return readTrustedInt64(bytes, at + 10);
}

/** For checksummed bytes, to which only safe integers were written. */
export function readTrustedInt64(bytes: Buffer, at: number): number {
  return readInt64(bytes, at) ?? -1;
}

/**
 * Producer IDs in ascending order, with their byte positions. Not a hash table, because clients
 * choose their IDs and colliding ones would take minutes to insert.
 */
interface SortedIds {
  readonly ids: Float64Array;
  readonly positions: Uint32Array;
}

/** Looks up producers directly in their packed bytes. Entries can be removed but not added. */
export class PackedProducerTable {
  readonly #bytes: Buffer;
  #count: number;
  /** Entries before this position have been removed, as have those in `#removed`. */
  #first = 0;
  readonly #removed = new Set<number>();
  /** Built on the first lookup, when `#removed` is still empty. */
  #sorted: SortedIds | undefined;

  constructor({ count, bytes }: PackedProducers) {
    // Otherwise each of thousands of logs could pin a whole slab of Node's buffer pool.
    this.#bytes = shrinkToFit(bytes);
    this.#count = count;
  }

  get count(): number {
    return this.#count;
  }

  find(producerId: number): ProducerEntry | undefined {
    const at = this.#findPosition(producerId);
    return at === undefined ? undefined : entryAt(this.#bytes, at);
  }

  remove(producerId: number): void {
    const at = this.#findPosition(producerId);
    if (at === undefined) return;
    this.#removed.add(at);
    this.#count--;
  }

  /** The table must not be empty. */
  removeOldest(): void {
    while (this.#removed.delete(this.#first)) this.#first = entryEnd(this.#bytes, this.#first);
    this.#first = entryEnd(this.#bytes, this.#first);
    this.#count--;
  }

  /** Packs the remaining producers that have written since `sinceMs`, followed by `later`. */
  packWith(later: PackedProducers, sinceMs: number): PackedProducers {
    if (this.#count === 0) return later;
    const bytes = this.#bytes;
    const runs: Buffer[] = [];
    let count = later.count;
    let from = this.#first;
    for (let at = from; at < bytes.length; at = entryEnd(bytes, at)) {
      if (this.#removed.has(at) || lastTimestampAt(bytes, at) < sinceMs) {
        if (from < at) runs.push(bytes.subarray(from, at));
        from = entryEnd(bytes, at);
      } else count++;
    }
    return { count, bytes: Buffer.concat([...runs, bytes.subarray(from), later.bytes]) };
  }

  #findPosition(producerId: number): number | undefined {
    if (this.#count === 0) return undefined;
    this.#sorted ??= this.#sort();
    const { ids, positions } = this.#sorted;
    const rank = lowerBound(ids, producerId);
    const at = ids[rank] === producerId ? positions[rank] : undefined;
    return at === undefined || at < this.#first || this.#removed.has(at) ? undefined : at;
  }

  #sort(): SortedIds {
    const bytes = this.#bytes;
    const ids = new Float64Array(this.#count);
    for (let at = this.#first, next = 0; at < bytes.length; at = entryEnd(bytes, at))
      ids[next++] = producerIdAt(bytes, at);
    ids.sort();
    const positions = new Uint32Array(ids.length);
    for (let at = this.#first; at < bytes.length; at = entryEnd(bytes, at))
      positions[lowerBound(ids, producerIdAt(bytes, at))] = at;
    return { ids, positions };
  }
}

/** Binary search for the number of IDs below `producerId`. */
function lowerBound(ids: Float64Array, producerId: number): number {
  return binarySearch(ids.length, (at) => (ids[at] ?? 0) < producerId);
}
