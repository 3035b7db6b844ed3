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

import { invariant } from '../../../proto/model/invariant.ts';
import { shrinkToFit, totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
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
  const bytes = Buffer.allocUnsafe(entries.reduce((sum, entry) => sum + packedSize(entry), 0));
  let at = 0;
  for (const entry of entries) at = writeEntry(bytes, entry, at);
  return { count: entries.length, bytes };
}

function packedSize({ batches }: ProducerEntry): number {
  return entryBytes + batchBytes * batches.length;
}

/** Returns the position after the entry. */
function writeEntry(bytes: Buffer, entry: ProducerEntry, start: number): number {
  writeInt64(bytes, entry.producerId, start);
  bytes.writeInt16BE(entry.epoch, start + 8);
  writeInt64(bytes, entry.lastTimestamp, start + 10);
  bytes[start + 18] = entry.batches.length;
  let at = start + entryBytes;
  for (const batch of entry.batches) {
    bytes.writeInt32BE(batch.firstSequence, at);
    bytes.writeInt32BE(batch.lastSequence, at + 4);
    writeInt64(bytes, batch.baseOffset, at + 8);
    writeInt64(bytes, batch.lastOffset, at + 16);
    at += batchBytes;
  }
  return at;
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

/** A table's entries, and the position of the one in each slot of its hash table. */
interface Contents {
  bytes: Buffer;
  positions: Uint32Array;
}

const noPositions = new Uint32Array(0);
const maxLoad = 0.8;

/**
 * Looks up producers directly in their packed bytes, through a hash table with linear probing.
 *
 * Once the bytes are saved, `release` frees them. The table keeps only 16 bits of each ID's hash, so a
 * new producer is still known to be absent, and only one that returns makes it read the bytes again.
 */
export class PackedProducerTable {
  readonly #seed: number;
  #contents: Contents | undefined;
  #readSaved: (() => Buffer) | undefined;
  /** The tag of the ID in each slot, or 0 if it is free. Built by the first lookup. */
  #tags: Uint16Array | undefined;
  #usedSlots = 0;
  #count: number;
  /** Entries before `#first` have been removed, as have those in `#removed`. */
  #first = 0;
  #end: number;
  /** A bitmap of removed entries by position. One bit per 16 bytes is enough, since every entry is longer. */
  #removed: Uint8Array | undefined;
  /** How many evicted entries `#first` has yet to skip. Skipping has to wait until the bytes are in memory. */
  #evicted = 0;

  /** Clients choose their IDs. Whoever knows `seed` can make them collide, which slows lookups. */
  constructor({ count, bytes }: PackedProducers, seed: number) {
    // Otherwise each of thousands of logs could pin a whole slab of Node's buffer pool.
    this.#contents = { bytes: shrinkToFit(bytes), positions: noPositions };
    this.#end = bytes.length;
    this.#count = count;
    this.#seed = seed;
  }

  get count(): number {
    return this.#count;
  }

  get isReleased(): boolean {
    return this.#contents === undefined;
  }

  /** The memory that `release` would free. */
  get cachedBytes(): number {
    return this.#readSaved === undefined ? 0 : this.#contentBytes;
  }

  /** The memory that `releaseFilter` would free. */
  get filterBytes(): number {
    return this.#readSaved === undefined ? 0 : (this.#tags?.byteLength ?? 0);
  }

  /** The rest of the table's memory. */
  get unsavedBytes(): number {
    const removedBytes = this.#removed?.length ?? 0;
    if (this.#readSaved !== undefined) return removedBytes;
    return removedBytes + this.#contentBytes + (this.#tags?.byteLength ?? 0);
  }

  /** `read` returns bytes that begin with those of the constructor. Nothing may be added afterwards. */
  onSaved(read: () => Buffer): void {
    if (this.#end > 0) this.#readSaved = read;
  }

  release(): void {
    if (this.#readSaved !== undefined) this.#contents = undefined;
  }

  /** Also frees the tags, so that the next lookup of any producer reads the bytes. */
  releaseFilter(): void {
    this.release();
    this.#tags = undefined;
  }

  find(producerId: number): ProducerEntry | undefined {
    const at = this.#findPosition(producerId);
    return at === undefined ? undefined : entryAt(this.#load().bytes, at);
  }

  /** The producer must not be in the table. */
  add(entry: ProducerEntry): void {
    const contents = this.#load();
    const size = packedSize(entry);
    if (this.#end + size > contents.bytes.length) this.#compact(contents, size);
    if (this.#usedSlots + 1 > maxLoad * contents.positions.length) this.#tags = undefined;
    const at = this.#end;
    this.#end = writeEntry(contents.bytes, entry, at);
    this.#count++;
    if (this.#tags !== undefined) this.#insert(contents, this.#tags, at);
  }

  remove(producerId: number): void {
    const at = this.#findPosition(producerId);
    if (at === undefined) return;
    this.#removed ??= new Uint8Array((this.#load().bytes.length >>> 7) + 1);
    this.#removed[at >>> 7] = (this.#removed[at >>> 7] ?? 0) | (1 << ((at >>> 4) & 7));
    this.#count--;
  }

  /** The table must not be empty. */
  removeOldest(): void {
    this.#evicted++;
    this.#count--;
  }

  /** Returns the entries of the remaining producers that have written since `sinceMs`, uncopied. */
  select(sinceMs: number): { readonly count: number; readonly runs: readonly Buffer[] } {
    if (this.#count === 0) return { count: 0, runs: [] };
    const bytes = this.#contents?.bytes ?? this.#read();
    this.#passEvicted(bytes);
    const runs: Buffer[] = [];
    let count = 0;
    let from = this.#first;
    for (let at = from; at < this.#end; at = entryEnd(bytes, at)) {
      if (this.#isRemoved(at) || lastTimestampAt(bytes, at) < sinceMs) {
        if (from < at) runs.push(bytes.subarray(from, at));
        from = entryEnd(bytes, at);
      } else count++;
    }
    runs.push(bytes.subarray(from, this.#end));
    return { count, runs };
  }

  get #contentBytes(): number {
    const contents = this.#contents;
    return contents === undefined ? 0 : contents.bytes.length + contents.positions.byteLength;
  }

  #read(): Buffer {
    invariant(this.#readSaved !== undefined, 'only saved producers may be released');
    return this.#readSaved();
  }

  #load(): Contents {
    if (this.#contents === undefined) {
      this.#contents = { bytes: this.#read(), positions: noPositions };
      this.#tags = undefined;
    }
    return this.#contents;
  }

  #isRemoved(at: number): boolean {
    return at < this.#first || (((this.#removed?.[at >>> 7] ?? 0) >>> ((at >>> 4) & 7)) & 1) === 1;
  }

  #passEvicted(bytes: Buffer): void {
    for (; this.#evicted > 0; this.#first = entryEnd(bytes, this.#first))
      if (!this.#isRemoved(this.#first)) this.#evicted--;
  }

  /** Moves the remaining entries to a buffer that has room for `size` bytes, and half as many again. */
  #compact(contents: Contents, size: number): void {
    const { runs } = this.select(Number.NEGATIVE_INFINITY);
    contents.bytes = Buffer.allocUnsafeSlow(Math.ceil(1.5 * (totalLength(runs) + size)));
    this.#first = this.#end = this.#evicted = 0;
    this.#removed = this.#tags = undefined;
    for (const run of runs) this.#end += run.copy(contents.bytes, this.#end);
  }

  #findPosition(producerId: number): number | undefined {
    if (this.#count === 0 || (this.isReleased && !this.#mayContain(producerId))) return undefined;
    const contents = this.#load();
    this.#passEvicted(contents.bytes);
    const tags = this.#tags ?? this.#index(contents);
    const slot = this.#probe(tags, this.#hash(producerId), producerId);
    const at = tags[slot] === 0 ? undefined : contents.positions[slot];
    return at === undefined || this.#isRemoved(at) ? undefined : at;
  }

  #mayContain(producerId: number): boolean {
    const tags = this.#tags;
    return tags === undefined || tags[this.#probe(tags, this.#hash(producerId), producerId)] !== 0;
  }

  /** The producer's slot, or the free one where it would go. Without the bytes, its tag decides. */
  #probe(tags: Uint16Array, hash: number, producerId: number): number {
    const contents = this.#contents;
    for (let slot = hash % tags.length; ; slot = slot + 1 < tags.length ? slot + 1 : 0) {
      if (tags[slot] === 0) return slot;
      if (tags[slot] !== tagOf(hash)) continue;
      if (contents === undefined) return slot;
      if (producerIdAt(contents.bytes, contents.positions[slot] ?? 0) === producerId) return slot;
    }
  }

  #index(contents: Contents): Uint16Array {
    const tags = new Uint16Array(Math.ceil(1.5 * this.#count) + 4);
    contents.positions = new Uint32Array(tags.length);
    this.#tags = tags;
    this.#usedSlots = 0;
    for (let at = this.#first; at < this.#end; at = entryEnd(contents.bytes, at))
      if (!this.#isRemoved(at)) this.#insert(contents, tags, at);
    return tags;
  }

  /** Takes over the slot of the producer's removed entry, if it has one. */
  #insert({ bytes, positions }: Contents, tags: Uint16Array, at: number): void {
    const producerId = producerIdAt(bytes, at);
    const hash = this.#hash(producerId);
    const slot = this.#probe(tags, hash, producerId);
    if (tags[slot] === 0) this.#usedSlots++;
    tags[slot] = tagOf(hash);
    positions[slot] = at;
  }

  /** 31 bits. */
  #hash(producerId: number): number {
    return mix(mix(producerId ^ this.#seed) ^ (producerId / 2 ** 32)) >>> 1;
  }
}

function tagOf(hash: number): number {
  return (hash >>> 15) | 1;
}

/** The finalizer of MurmurHash3. */
function mix(word: number): number {
  const first = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
